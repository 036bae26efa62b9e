"""A Kubernetes of one node in the sandbox. The tests reach pods and services by address."""

import json
import secrets

from engines import STATE, build_image, shell, start, until_success

NODE = "10.244.0.1"
SERVICES = "10.96.0.0/16"
VOLUMES = 50


def with_imports(commands):
    """There is no registry, so a pushed image goes directly to containerd."""
    return 'push() { docker save "$1" | ctr -n k8s.io images import -; }\n' + commands.replace("docker push", "push")


def publish_image(name, dockerfile):
    build_image(name, dockerfile)
    shell(with_imports(f"docker push {name}"))


def get(what):
    return json.loads(shell(f"kubectl get -o json {what}"))


def start_api_server():
    token = secrets.token_hex()
    (STATE / "tokens").write_text(f"{token},admin,admin,system:masters\n")
    shell(f"""cd ..
        openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=node -addext subjectAltName=IP:{NODE} -keyout api.key -out api.crt
        kubectl config set-cluster sandbox --server https://{NODE}:6443 --certificate-authority api.crt --embed-certs
        kubectl config set-credentials sandbox --token {token}
        kubectl config set-context sandbox --cluster sandbox --user sandbox
        kubectl config use-context sandbox""")

    start("etcd", "--data-dir /run/etcd")
    start("kube-apiserver", f"""--etcd-servers http://127.0.0.1:2379 --advertise-address {NODE} --service-cluster-ip-range {SERVICES}
        --tls-cert-file api.crt --tls-private-key-file api.key --token-auth-file tokens --authorization-mode RBAC
        --service-account-issuer sandbox --service-account-key-file api.key --service-account-signing-key-file api.key
        --kubelet-preferred-address-types InternalIP --feature-gates SizeBasedListCostEstimate=false""")
    until_success("kubectl get --raw /readyz")


def create_volumes():
    """Like new ext4 disks, they belong to root and have lost+found."""
    anywhere = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}}
    items = [{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
              "volumeBindingMode": "WaitForFirstConsumer",
              "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}}]
    for number in range(VOLUMES):
        path = STATE / "volumes" / f"v{number}"
        (path / "lost+found").mkdir(0o700, parents=True)
        items.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": path.name},
                      "spec": {"storageClassName": "local", "capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"],
                               "local": {"path": str(path)}, "nodeAffinity": anywhere}})
    shell("kubectl create -f -", json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))


def start_kubernetes():
    """Docker must be running."""
    # Without a fixed MAC address, the bridge would change it as pods come and go. Docker has set the policy DROP.
    shell(f"""hostname node
        ip link add pods address 02:00:00:00:00:01 up type bridge
        ip address add {NODE}/16 dev pods
        ip route add {SERVICES} dev pods
        iptables -P FORWARD ACCEPT""")
    publish_image("registry.example/pause:1", 'FROM debian:12-slim\nENTRYPOINT ["sleep", "infinity"]')
    start_api_server()

    access = "--kubeconfig /run/.kube/config"
    start("kube-controller-manager", f"{access} --leader-elect=false --root-ca-file api.crt --flex-volume-plugin-dir /run/plugins")
    start("kube-scheduler", f"{access} --leader-elect=false")
    start("kubelet", f"{access} --config kubelet.yml --node-ip {NODE}")
    start("kube-proxy", f"{access} --conntrack-max-per-core 0 --oom-score-adj 0 --cluster-cidr 10.244.0.0/16")
    start("coredns")
    create_volumes()
    until_success("kubectl wait --for condition=Ready node/node && kubectl get serviceaccount default")
