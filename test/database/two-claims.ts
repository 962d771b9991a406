/** PostgreSQL with checksums, twice: `db` has its data and its WAL on two replicated claims, and `plain` in directories. */
export const CLAIMS = ['data', 'wal'];
export const CLAIM_MIB = 320;
export const WAL_MIB = 192;

const START = `set -e
PATH=$PATH:$(echo /usr/lib/postgresql/*/bin)
run="setpriv --reuid=postgres --regid=postgres --init-groups"
if [ ! -e /data/pg ]; then
  $run initdb -D /data/pg --waldir /wal/pg --data-checksums --auth=trust
  echo 'host all all 0.0.0.0/0 trust' >>/data/pg/pg_hba.conf
  sync /data/pg/pg_hba.conf
fi
rm -f /data/pg/postmaster.pid
$run postgres -D /data/pg -k /tmp -h '*' --min_wal_size=${WAL_MIB} --max_wal_size=${WAL_MIB} --shared_buffers=32MB & pid=$!
trap 'kill -INT $pid' TERM
wait $pid || wait $pid`;

export const container = {
  name: 'postgres',
  image: 'postgres:skein',
  command: ['bash', '-c', START],
  readinessProbe: { tcpSocket: { port: 5432 }, periodSeconds: 1, timeoutSeconds: 5 },
  volumeMounts: CLAIMS.map((name) => ({ name, mountPath: `/${name}` })),
};

const statefulSet = (app: string, volumes: readonly object[], volumeClaimTemplates: readonly object[]) => ({
  apiVersion: 'apps/v1',
  kind: 'StatefulSet',
  metadata: { name: app },
  spec: {
    serviceName: app,
    selector: { matchLabels: { app } },
    template: { metadata: { labels: { app } }, spec: { containers: [container], volumes } },
    volumeClaimTemplates,
  },
});

const claims = CLAIMS.map((name) => ({
  metadata: { name },
  spec: {
    storageClassName: 'skein-async',
    accessModes: ['ReadWriteOnce'],
    resources: { requests: { storage: `${CLAIM_MIB}Mi` } },
  },
}));
const directories = CLAIMS.map((name) => ({ name, emptyDir: {} }));
const service = {
  apiVersion: 'v1',
  kind: 'Service',
  metadata: { name: 'db' },
  spec: { type: 'NodePort', selector: { app: 'db' }, ports: [{ port: 5432 }] },
};

export const manifest = [service, statefulSet('db', [], claims), statefulSet('plain', directories, [])]
  .map((object) => JSON.stringify(object))
  .join('\n---\n');
