# Three nodes and a BullMQ worker, on a private network. Build the image `keyproof` first, as the
# Dockerfile of the repository says. docs/store/operator.md shows how to add jobs and kill the leader.
name: keyproof

x-node: &node
  image: keyproof
  pull_policy: never
  user: "1000:1000"
  command:
    - kvs-node
    - run
    - --data-dir=/data
    - --addr=0.0.0.0:4000
    - --password-file=/run/client/password
    - --peer-addr=0.0.0.0:2380
    - --peer=1=node-1:2380,2=node-2:2380,3=node-3:2380
    - --token-file=/run/cluster/token
    - --tls-cert=/run/cluster/node.crt
    - --tls-key=/run/cluster/node.key
    - --tls-ca=/run/cluster/ca.crt
  depends_on:
    secrets: { condition: service_completed_successfully }
  # The node takes its memory budget from this limit.
  mem_limit: 512m
  read_only: true
  cap_drop: [ALL]
  # The exit codes 2 to 4 need an operator, so do not restart forever.
  restart: on-failure:5

x-application: &application
  build:
    context: .
    args: [NODE_BASE]

services:
  # Creates the password, the token and the certificates, unless they exist.
  secrets:
    <<: *application
    user: root
    command: [sh, create-secrets]
    volumes: [client:/run/client, cluster:/run/cluster]

  node-1:
    <<: *node
    environment: [KVS_NODE_ID=1]
    volumes: [node-1:/data, client:/run/client:ro, cluster:/run/cluster:ro]
  node-2:
    <<: *node
    environment: [KVS_NODE_ID=2]
    volumes: [node-2:/data, client:/run/client:ro, cluster:/run/cluster:ro]
  node-3:
    <<: *node
    environment: [KVS_NODE_ID=3]
    volumes: [node-3:/data, client:/run/client:ro, cluster:/run/cluster:ro]

  worker:
    <<: *application
    command: [node, jobs.mjs, work]
    depends_on: [node-1, node-2, node-3]
    volumes: [client:/run/client:ro]
    restart: unless-stopped

volumes:
  client:
  cluster:
  node-1:
  node-2:
  node-3:
