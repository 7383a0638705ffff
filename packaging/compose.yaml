# Three members on one machine, each with a volume of its own.
#
#   docker compose -f packaging/compose.yaml up --build
#   docker compose -f packaging/compose.yaml exec m1 holdfast endpoint status --cluster --write-out=table
x-member: &member
  build:
    context: ..
    dockerfile: packaging/Dockerfile
  image: holdfast
  restart: on-failure
  stop_grace_period: 15s
  # For encryption at rest, with a file of "holdfast key new" that the user 65532 can read:
  # environment: {HOLDFAST_ENCRYPTION_KEY: /keys/master.key}
  # shm_size: 512m
  # and add "./keys:/keys:ro" to the volumes of each member. The mount of a single file would not
  # show the change by "holdfast key rotate".

services:
  m1:
    <<: *member
    command: >-
      serve --name=m1 --data-dir=/data/member --auto-compaction-retention=1h
      --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://m1:2379
      --listen-peer-urls=http://0.0.0.0:2380 --initial-advertise-peer-urls=http://m1:2380
      --initial-cluster=m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380 --initial-cluster-token=compose
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["m1:/data"]
  m2:
    <<: *member
    command: >-
      serve --name=m2 --data-dir=/data/member --auto-compaction-retention=1h
      --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://m2:2379
      --listen-peer-urls=http://0.0.0.0:2380 --initial-advertise-peer-urls=http://m2:2380
      --initial-cluster=m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380 --initial-cluster-token=compose
    ports: ["127.0.0.1:2389:2379"]
    volumes: ["m2:/data"]
  m3:
    <<: *member
    command: >-
      serve --name=m3 --data-dir=/data/member --auto-compaction-retention=1h
      --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://m3:2379
      --listen-peer-urls=http://0.0.0.0:2380 --initial-advertise-peer-urls=http://m3:2380
      --initial-cluster=m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380 --initial-cluster-token=compose
    ports: ["127.0.0.1:2399:2379"]
    volumes: ["m3:/data"]

volumes:
  m1:
  m2:
  m3:
