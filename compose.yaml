# A testnet of one node and two Ray workers. docs/operators/containers.md explains it.
name: aios

x-logging: &logging
  driver: json-file
  options: {max-size: 8m, max-file: "2"}

x-worker: &worker
  build: .
  logging: *logging
  depends_on:
    invite: {condition: service_completed_successfully}
  restart: unless-stopped
  shm_size: 1gb  # for Ray's object store
  stop_grace_period: 1m

services:
  node:
    build: .
    command: aios testnet up --nodes 1 --no-ray --host node
    logging: *logging
    healthcheck:
      test: eval "$$(aios testnet env)" && aios node status
      interval: 15s
      start_period: 2m
    restart: unless-stopped
    stop_grace_period: 1m
    volumes: [node:/data]

  # Gives each worker an invitation, unless it has one, and ends.
  invite:
    build: .
    command:
      - sh
      - -ec
      - |
        for file in /invitations/1.invite /invitations/2.invite; do
          [ -e "$$file" ] || aios testnet invite -o "$$file"
        done
    depends_on:
      node: {condition: service_healthy}
    network_mode: service:node
    volumes: [node:/data, invitations:/invitations]

  worker-1:
    <<: *worker
    command: aios worker join --invite /invitations/1.invite --cpus 1
    volumes: [worker-1:/data, invitations:/invitations:ro]

  worker-2:
    <<: *worker
    command: aios worker join --invite /invitations/2.invite --cpus 1
    volumes: [worker-2:/data, invitations:/invitations:ro]

volumes:
  invitations:
  node:
  worker-1:
  worker-2:
