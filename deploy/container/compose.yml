# A group of three and three stores on one machine, to look at:
#   make package
#   docker build -f deploy/container/Containerfile -t pd-rs:1.2.0 . && docker compose -f deploy/container/compose.yml up
# (The minimal image does as well: see the Containerfile.) The page is at http://127.0.0.1:2379/dashboard then.
x-pd: &pd
  image: pd-rs:1.2.0
  # With `on-failure`, nothing would start after a restart of Docker or of the machine. Docker makes no exception for exit
  # codes, so a member that exits with 78, such as one that was removed, is restarted until you stop it.
  restart: unless-stopped
  stop_grace_period: 10s
  user: "65532:65532"
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
x-store: &store
  image: pd-rs:1.2.0
  entrypoint: [/store]
  restart: unless-stopped
  stop_grace_period: 30s
  user: "65532:65532"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  depends_on: [pd-1, pd-2, pd-3]
  # The health check of the image is for PD. Check a store from outside, at its status address.
  healthcheck:
    disable: true

services:
  pd-1:
    <<: *pd
    command:
      - --name=pd-1
      - --data-dir=/data
      - --client-urls=http://0.0.0.0:2379
      - --peer-urls=http://0.0.0.0:2380
      - --advertise-client-urls=http://pd-1:2379
      - --advertise-peer-urls=http://pd-1:2380
      - --initial-cluster=pd-1=http://pd-1:2380,pd-2=http://pd-2:2380,pd-3=http://pd-3:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["pd-1:/data"]
  pd-2:
    <<: *pd
    command:
      - --name=pd-2
      - --data-dir=/data
      - --client-urls=http://0.0.0.0:2379
      - --peer-urls=http://0.0.0.0:2380
      - --advertise-client-urls=http://pd-2:2379
      - --advertise-peer-urls=http://pd-2:2380
      - --initial-cluster=pd-1=http://pd-1:2380,pd-2=http://pd-2:2380,pd-3=http://pd-3:2380
    ports: ["127.0.0.1:2389:2379"]
    volumes: ["pd-2:/data"]
  pd-3:
    <<: *pd
    command:
      - --name=pd-3
      - --data-dir=/data
      - --client-urls=http://0.0.0.0:2379
      - --peer-urls=http://0.0.0.0:2380
      - --advertise-client-urls=http://pd-3:2379
      - --advertise-peer-urls=http://pd-3:2380
      - --initial-cluster=pd-1=http://pd-1:2380,pd-2=http://pd-2:2380,pd-3=http://pd-3:2380
    ports: ["127.0.0.1:2399:2379"]
    volumes: ["pd-3:/data"]
  store-1:
    <<: *store
    command:
      - --pd=pd-1:2379,pd-2:2379,pd-3:2379
      - --addr=0.0.0.0:20160
      - --advertise-addr=store-1:20160
      - --status-addr=0.0.0.0:20180
      - --data-dir=/data
      - --labels=host=store-1
    volumes: ["store-1:/data"]
  store-2:
    <<: *store
    command:
      - --pd=pd-1:2379,pd-2:2379,pd-3:2379
      - --addr=0.0.0.0:20160
      - --advertise-addr=store-2:20160
      - --status-addr=0.0.0.0:20180
      - --data-dir=/data
      - --labels=host=store-2
    volumes: ["store-2:/data"]
  store-3:
    <<: *store
    command:
      - --pd=pd-1:2379,pd-2:2379,pd-3:2379
      - --addr=0.0.0.0:20160
      - --advertise-addr=store-3:20160
      - --status-addr=0.0.0.0:20180
      - --data-dir=/data
      - --labels=host=store-3
    volumes: ["store-3:/data"]

volumes:
  pd-1:
  pd-2:
  pd-3:
  store-1:
  store-2:
  store-3:
