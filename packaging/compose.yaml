# Three secured nodes on one machine. Create the cluster's secret beside this file first, and keep a copy:
#   conclave secret create secret && sudo chown 65532 secret
# Compose mounts the file with its owner and mode, and the image runs as user 65532.
x-node: &node
  image: conclave:0.6.0
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 1g
  ulimits: {nofile: 65536}
  secrets: [conclave]
  environment:
    CONCLAVE_CLUSTER: node0:11000,node1:11000,node2:11000
    CONCLAVE_SECRET: /run/secrets/conclave
    CONCLAVE_BACKUP_DIR: /backups
  healthcheck:
    test: [CMD, conclave, ready]
    interval: 5s
    start_period: 1m

services:
  node0:
    <<: *node
    command: -id node0 -haddr node0:11000 -raddr node0:12000
    ports: ["127.0.0.1:11000:11000"]
    volumes: ["data0:/data", "backups:/backups"]
  node1:
    <<: *node
    command: -id node1 -haddr node1:11000 -raddr node1:12000
    ports: ["127.0.0.1:11001:11000"]
    volumes: ["data1:/data", "backups:/backups"]
  node2:
    <<: *node
    command: -id node2 -haddr node2:11000 -raddr node2:12000
    ports: ["127.0.0.1:11002:11000"]
    volumes: ["data2:/data", "backups:/backups"]

secrets:
  conclave: {file: ./secret}

volumes:
  data0: {}
  data1: {}
  data2: {}
  # `down --volumes` deletes the backups too, so copy them to another machine.
  backups: {}
