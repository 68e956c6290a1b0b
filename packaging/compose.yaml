# Three secured nodes on one machine, or five with the profile `five`. docs/docker.md has the commands.
# Create the file `secret` beside this one first. Compose mounts it with its owner and mode, so give it to user 65532.
# For etcd's API, uncomment the lines with its port.
x-environment: &environment
  CONCLAVE_CLUSTER: node0:11000,node1:11000,node2:11000
  CONCLAVE_SECRET: /run/secrets/conclave
  CONCLAVE_BACKUP_DIR: /backups
  CONCLAVE_BACKUP_EVERY: 1h
  # Further names and addresses for the certificate:
  # CONCLAVE_HOSTS: kv.example.com,192.0.2.7

x-node: &node
  image: conclave:0.10.0
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 1g
  secrets: [conclave]
  healthcheck:
    test: [CMD, conclave, ready]
    interval: 5s
    start_period: 1m

services:
  node0:
    <<: *node
    environment:
      <<: *environment
      CONCLAVE_ID: node0
      CONCLAVE_HADDR: node0:11000
      CONCLAVE_RADDR: node0:12000
      # CONCLAVE_ETCD_ADDR: node0:2379
    ports:
      - 127.0.0.1:11000:11000
      # - 127.0.0.1:23790:2379
    volumes: ["data0:/data", "backups:/backups"]
  node1:
    <<: *node
    environment:
      <<: *environment
      CONCLAVE_ID: node1
      CONCLAVE_HADDR: node1:11000
      CONCLAVE_RADDR: node1:12000
      # CONCLAVE_ETCD_ADDR: node1:2379
    ports:
      - 127.0.0.1:11001:11000
      # - 127.0.0.1:23791:2379
    volumes: ["data1:/data", "backups:/backups"]
  node2:
    <<: *node
    environment:
      <<: *environment
      CONCLAVE_ID: node2
      CONCLAVE_HADDR: node2:11000
      CONCLAVE_RADDR: node2:12000
      # CONCLAVE_ETCD_ADDR: node2:2379
    ports:
      - 127.0.0.1:11002:11000
      # - 127.0.0.1:23792:2379
    volumes: ["data2:/data", "backups:/backups"]
  node3:
    <<: *node
    profiles: [five]
    environment:
      <<: *environment
      CONCLAVE_ID: node3
      CONCLAVE_HADDR: node3:11000
      CONCLAVE_RADDR: node3:12000
      # CONCLAVE_ETCD_ADDR: node3:2379
    ports:
      - 127.0.0.1:11003:11000
      # - 127.0.0.1:23793:2379
    volumes: ["data3:/data", "backups:/backups"]
  node4:
    <<: *node
    profiles: [five]
    environment:
      <<: *environment
      CONCLAVE_ID: node4
      CONCLAVE_HADDR: node4:11000
      CONCLAVE_RADDR: node4:12000
      # CONCLAVE_ETCD_ADDR: node4:2379
    ports:
      - 127.0.0.1:11004:11000
      # - 127.0.0.1:23794:2379
    volumes: ["data4:/data", "backups:/backups"]

secrets:
  conclave: {file: ./secret}

volumes:
  data0: {}
  data1: {}
  data2: {}
  data3: {}
  data4: {}
  # `down --volumes` deletes the backups too, so copy them to another machine.
  backups: {}
