# What a process sees and may do, and when it runs again.
version: '3.9'
name: process
include:
  - { path: included.yaml, project_directory: ., env_file: included.env }
services:
  plain:
    image: busybox:skein
    command: [/www/cgi-bin/probe, run]
    environment: { PORT: 80 }
    volumes: ['./probe:/www/cgi-bin/probe:ro']
  confined:
    extends: { file: common.yaml, service: probe }
    entrypoint: [/www/cgi-bin/probe, run]
    command: ['$$(REV)', 'a b', '']
    env_file:
      - { path: raw.env, format: raw }
      - { path: missing.env, required: false }
    environment: ['REV', 'odd name=1', 'UNSET', 'EMPTY=']
    user: '70:71'
    group_add: ['72']
    cap_drop: [ALL]
    cap_add: [CAP_NET_BIND_SERVICE]
    read_only: true
    security_opt: ['no-new-privileges:true', 'label=disable']
    init: true
    tty: true
    stdin_open: true
    hostname: box
    ipc: private
    runtime: runc
    platform: linux/${ARCHITECTURE}
    pull_policy: never
    cpus: 0.5
    mem_limit: 64m
    mem_reservation: 32m
    shm_size: 8m
    ulimits: { nofile: { soft: 100, hard: 200 }, core: 0 }
    sysctls: { net.ipv4.tcp_syncookies: 0, net.ipv4.ip_forward: 1 }
    labels: { example.com/note: any text }
    annotations: { example.com/other: text }
    restart: unless-stopped
  sharing:
    extends: { file: common.yaml, service: probe }
    pid: host
    ipc: host
    restart: on-failure
  hooked:
    extends: { file: common.yaml, service: probe }
    environment: { REV: '${REV}', EVENTS: /data/log/events }
    security_opt: [seccomp=unconfined]
    cap_add: [NET_ADMIN]
    stop_signal: SIGUSR1
    stop_grace_period: 5s
    volumes: [log:/data/log]
    post_start: [{ command: sh -c 'echo ran >>/data/log/post-start' }]
    pre_stop: [{ command: sh -c 'echo pre-stop >>/data/log/events' }]
    healthcheck:
      test: [CMD, touch, /data/log/healthy]
      interval: 1s
      timeout: 5s
      retries: 30
      start_period: 5s
  setup:
    extends: { file: common.yaml, service: probe }
    command: sh -c 'test -e /data/log/healthy && echo ran >>/data/log/setup'
    restart: 'no'
    volumes: [log:/data/log]
    depends_on: { hooked: { condition: service_healthy } }
    deploy: { update_config: { order: stop-first } }
  deployed:
    extends: { file: common.yaml, service: probe }
    command: sh -c 'test -e /data/log/setup && exec /www/cgi-bin/probe run'
    restart: !reset null
    volumes: ['log:/data/log:ro']
    healthcheck: { disable: true }
    depends_on:
      setup: { condition: service_completed_successfully }
      plain: { condition: service_started, required: false }
    deploy:
      mode: replicated
      replicas: 1
      labels: { example.com/tier: back }
      resources:
        limits: { cpus: '0.25', memory: 48m }
        reservations: { cpus: '0.1', memory: 16m }
      restart_policy: { condition: on-failure, max_attempts: 1 }
      update_config: { order: stop-first, parallelism: 1, delay: 1s, monitor: 1s, failure_action: rollback }
  disabled:
    extends: { file: common.yaml, service: probe }
    profiles: [debug]
volumes:
  log:
