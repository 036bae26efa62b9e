package main

import (
	"encoding/binary"
	"sync"

	"go.etcd.io/etcd/clientv3"
)

// etcdSystem turns every statement into a put of the body to a random key.
type etcdSystem struct{ address string }

func openEtcd(address string) system { return etcdSystem{address} }

func (etcdSystem) query(string) string { return "100000" }

func (etcdSystem) turn(string) sync.Locker { return noTurn{} }

func (s etcdSystem) connect() session {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{s.address}})
	must(err, "a client of etcd")
	return etcdSession{client}
}

type etcdSession struct{ client *clientv3.Client }

func (s etcdSession) prepare(string) step {
	return func(body []byte, key int64) bool {
		_, err := s.client.Put(background, string(binary.BigEndian.AppendUint64(nil, uint64(key))), string(body))
		must(err, "a put to etcd")
		return false
	}
}

func (etcdSession) rollback() {}

func (s etcdSession) close() { s.client.Close() }
