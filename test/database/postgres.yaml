# PostgreSQL on a volume with copies, for test/release/database-failover.test.ts and scripts/chaos.
apiVersion: v1
kind: Service
metadata: { name: db }
spec: { type: NodePort, selector: { app: db }, ports: [{ port: 5432 }] }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db }
spec:
  serviceName: db
  selector: { matchLabels: { app: db } }
  template:
    metadata: { labels: { app: db } }
    spec:
      containers:
        - name: postgres
          image: postgres:skein
          command:
            - bash
            - -c
            - |
              set -e
              PATH=$PATH:$(echo /usr/lib/postgresql/*/bin)
              run="setpriv --reuid=postgres --regid=postgres --init-groups"
              if [ ! -s /data/pg/PG_VERSION ]; then
                rm -rf /data/pg && install -d -o postgres -g postgres -m 700 /data/pg
                $run initdb -D /data/pg --auth=trust
                echo 'host all all 0.0.0.0/0 trust' >>/data/pg/pg_hba.conf
              fi
              rm -f /data/pg/postmaster.pid
              $run postgres -D /data/pg -k /tmp -c 'listen_addresses=*' & pid=$!
              # Its word for "end now, clients or not".
              trap 'kill -INT $pid' TERM
              wait $pid || wait $pid
          readinessProbe:
            { exec: { command: [psql, -h, /tmp, -U, postgres, -c, select 1] }, periodSeconds: 1, timeoutSeconds: 5 }
          volumeMounts: [{ name: data, mountPath: /data }]
  volumeClaimTemplates:
    - metadata: { name: data, annotations: { volumes.skein.dev/max-loss-seconds: '60' } }
      spec:
        storageClassName: skein-replicated
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 1Gi } }
