# The project that CI compares. Nothing that is observed of it depends on the machine.
name: sample
services:
  web:
    extends: { file: common.yaml, service: probe }
    env_file: web.env
    environment: { PORT: 8000, REV: '${REV}', EVENTS: /data/kept/events, LITERAL: '$$(PORT) $$$$' }
    working_dir: /www
    ports: ['8081:8000']
    volumes: [kept:/data/kept]
    secrets: [key]
  retries:
    extends: { file: common.yaml, service: probe }
    restart: on-failure:1
    user: nobody
  once:
    extends: { file: common.yaml, service: probe }
    restart: 'no'
    environment: { PORT: 8001 }
    expose: [8001]
volumes:
  kept:
secrets:
  key: { environment: KEY }
