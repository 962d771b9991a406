# What containers see of each other: names in both directions, routes, devices and owners.
name: neighbours
x-skein: { observers: [monitor] }
x-probe: &probe
  extends: { file: common.yaml, service: probe }
  # Docker passes unknown names on. Nothing listens there, so no query leaves the container.
  dns: 127.0.0.2
services:
  front:
    <<: *probe
    environment: { PORT: 8000, NAME: front, VISIT: app }
    x-skein: { addresses: containers }
    volumes: [{ type: bind, source: /dev/null, target: /run/docker.sock, x-skein: { observe: [neighbours] } }]
  app:
    <<: *probe
    environment: { PORT: 8000, NAME: app, VISIT: front, COUNT: member }
    # As initdb does, it closes its directory, which only the owner can.
    user: '1000:1000'
    entrypoint: [sh, -c, 'chmod 700 /data/rows; exec "$$@"', sh]
    volumes: [./owned:/data/rows]
  member:
    <<: *probe
    scale: 2
    environment: { COUNT: member }
    healthcheck: { test: '/www/cgi-bin/probe look neighbours | grep addresses.member=2', interval: 10s }
  tunnel:
    <<: *probe
    cap_add: [NET_ADMIN, SYS_ADMIN]
    devices: [/dev/net/tun, /dev/fuse]
    entrypoint: [sh, -c, 'ip route del default; exec "$$@"', sh]
    x-skein: { addresses: containers }
  indexer:
    extends: { file: common.yaml, service: probe }
    network_mode: service:tunnel
    environment: { NAME: tunnel, VISIT: app front }
