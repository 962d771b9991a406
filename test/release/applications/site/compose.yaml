name: site
x-program: &program
  image: applications:skein
services:
  proxy:
    <<: *program
    command: nginx -c /nginx.conf
    volumes: [./nginx.conf:/nginx.conf:ro]
    ports: ['8090:80']
    depends_on: [app]
  app:
    <<: *program
    command: python3 /app.py ${VERSION:-1}
    volumes: [./app.py:/app.py:ro]
    expose: [8000]
    depends_on: { db: { condition: service_healthy }, kv: { condition: service_started } }
    x-skein: { sleep_after: 1m }
  db:
    <<: *program
    user: postgres
    command: sh /postgres.sh
    stop_signal: SIGINT
    volumes: [./postgres.sh:/postgres.sh:ro, 'db:/var/lib/postgresql']
    healthcheck: { test: pg_isready -h 127.0.0.1 }
    x-skein: { sleep_after: 1m }
  # Without a port and a restart policy. It exits with 0 when it is told to stop.
  kv:
    <<: *program
    command: redis-server --dir /data --protected-mode no --save 3600 1
    volumes: [kv:/data]
  forge:
    <<: *program
    user: postgres
    command: sh /gitea.sh
    volumes: [./gitea.sh:/gitea.sh:ro, 'forge:/var/lib/postgresql']
    ports: ['8091:3000']
    x-skein: { sleep_after: 1m }
volumes:
  db: { x-skein: { size: 300m } }
  kv: { x-skein: { size: 100m } }
  forge: { x-skein: { size: 100m } }
