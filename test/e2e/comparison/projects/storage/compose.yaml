# Every kind of mount. The directory $OUTSIDE is not in the project.
name: storage
services:
  store:
    extends: { file: common.yaml, service: probe }
    image: storage:1
    pull_policy: build
    build: { context: ., network: none }
    environment: { REV: '${REV}' }
    volumes:
      - named:/data/named
      - { type: volume, source: bare, target: /data/bare, volume: { nocopy: true } }
      - outer:/data/outer
      - foreign:/data/foreign
      - ${OUTSIDE}/host:/data/host
      - /data/anonymous
      - {
          type: bind,
          source: ./empty,
          target: /data/empty,
          bind: { create_host_path: true },
          x-skein:
            {
              size: 100m,
              storage_class: skein-local,
              backup: true,
              points: false,
              max_loss: 0s,
              journal: false,
              fill: true,
              on_conflict: service,
            },
        }
      - ./site:/data/site
      - { type: tmpfs, target: /data/memory, tmpfs: { size: 2m } }
      - bound:/data/bound
    tmpfs: [/data/scratch:size=1m]
    secrets:
      - key
      - { source: setting, target: renamed, mode: 0440 }
    configs:
      - { source: inline, target: /etc/app/inline, mode: 0440 }
      - { source: setting, target: /etc/app/setting }
      - { source: variable, target: /etc/app/variable }
  heir:
    extends: { file: common.yaml, service: probe }
    volumes_from: [donor]
  donor:
    extends: { file: common.yaml, service: probe }
    depends_on: [store]
    volumes:
      - /data/own
      - { type: volume, source: outer, target: /data/outer, read_only: true }
volumes:
  named:
    {
      name: custom,
      driver: local,
      x-skein: { size: 100m, storage_class: skein-local, backup: true, points: true, max_loss: 0s, journal: false },
    }
  bare:
  outer:
  foreign: { external: true }
  bound: { driver_opts: { type: none, o: bind, device: '${OUTSIDE}/bound' } }
secrets:
  key: { environment: KEY }
  setting: { file: setting.txt, name: setting }
configs:
  inline: { content: 'written inline', name: inline }
  setting: { file: setting.txt }
  variable: { environment: KEY }
