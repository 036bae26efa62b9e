#!/bin/bash
# Measures the figures of README.md and docs/performance.md, except those of scale.py and soak.py, in about 90 minutes. See README.md here.
set -u
cd "$(dirname "${BASH_SOURCE[0]}")" || exit

# A missed target does not end the run, because the manual also reports the workloads that are slower.
code=0
../released/build cbb191dc || exit
./cluster.sh tpcc tpcc_deferred tpcb insert update web --rounds 5 --seconds 1.5 || code=1
./cluster.sh mix atomic atomic_log --rounds 3 --seconds 15 || code=1  # shorter rounds end before its conflicts have made it slower
./cluster.sh mix/single mix/tenants={6,100}/reconnect --rounds 5 || code=1
./cluster.sh {immediate,upsert}/rtt_ms={1,10} unchanged/leader/workers=1 unchanged/alone --peers postgres --rounds 5 --seconds 3 || code=1
./everyday.sh --only migrations,insert_burst,query,script || code=1
./frameworks.sh --peers postgres,sqlite --seconds 10 || code=1
./node_client.sh --seconds 2 || code=1
./sick_member.sh || code=1
./program.sh --only writer --only open --only idle || code=1
./files.sh || code=1
./forward.sh --old ../../build/released/cbb191dc || code=1
./opens.sh || code=1
./names.sh || code=1
./static.sh || code=1
./program_static_limits.py ../../build/released/cbb191dc --only job --only sizes || code=1
./run.sh --only latency --only writers --only guest_writes --only read_first --only selects --only encryption --rounds 5 --seconds 0.4 || code=1
./compare.py ../../build/released/cbb191dc/dqlite.so --only first_read/leader --only first_read/guest --rounds 2 || code=1
./reads.py || code=1
./failover.sh --rounds 30 || code=1
./storage.sh --mb 100,1000 --rounds 3 || code=1
./databases.py --rounds 3 || code=1
./archive.sh --only commit --only restore || code=1
exit $code
