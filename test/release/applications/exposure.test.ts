/**
 * nginx on a rented server, Gitea, PostgreSQL and Redis in two homes, all with default settings. None of them uses TLS, and
 * no link shows a password or data. e2e/exposure.test.ts adds joins, a failover and routing from the LAN.
 */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { useCluster } from '../../e2e/harness/cluster.js';
import { must } from '../../e2e/harness/command.js';
import { useProject } from '../../e2e/harness/compose.js';
import { ROOT } from '../../e2e/harness/lab.js';
import { openTcpPorts, Tap } from '../../e2e/harness/outside.js';
import { eachGoesOn } from '../../e2e/harness/steps.js';
import { eventually } from '../../support/eventually.js';
import { load } from '../compose-images.js';

const [PASSWORD, DATA, CONTROL] = ['marker-password', 'marker-data', 'sent-in-clear-text'];
const MARKERS = [PASSWORD, btoa(`team:${PASSWORD}`), DATA];

const on = (host: number, more: object) => ({
  image: 'applications:skein',
  restart: 'always',
  environment: ['PASSWORD'],
  deploy: { placement: { constraints: [`node.hostname==h${host}`] } },
  ...more,
});
const script = (name: string) => ({ user: 'postgres', command: `sh /${name}`, volumes: [`./${name}:/${name}:ro`] });
const services = {
  proxy: on(1, {
    command: 'nginx -c /nginx.conf',
    volumes: ['./nginx.conf:/nginx.conf:ro'],
    ports: ['8090:80'],
    'x-skein': { public: true },
    depends_on: ['forge'],
  }),
  kv: on(2, { command: 'redis-server --requirepass ${PASSWORD}', expose: [6379] }),
  db: on(3, {
    ...script('postgres.sh'),
    volumes: [...script('postgres.sh').volumes, 'db:/var/lib/postgresql'],
    ports: ['5432:5432'],
    healthcheck: { test: 'pg_isready -h 127.0.0.1', interval: '2s' },
  }),
  forge: on(4, {
    ...script('gitea.sh'),
    expose: [3000],
    healthcheck: { test: 'bash -c "</dev/tcp/127.0.0.1/3000"', interval: '2s' },
    depends_on: { db: { condition: 'service_healthy' }, kv: { condition: 'service_started' } },
  }),
};
const FILES = {
  'compose.yaml': JSON.stringify({ name: 'site', services, volumes: { db: { 'x-skein': { size: '300m' } } } }),
  '.env': `PASSWORD=${PASSWORD}\n`,
  'nginx.conf': 'daemon off; events {} http { server { location / { proxy_pass http://forge:3000; } } }',
  // With this method, clients send the password as it is.
  'postgres.sh': `set -e
export PGDATA=/var/lib/postgresql/data
echo "$PASSWORD" >/tmp/password
initdb --auth=password --pwfile=/tmp/password --encoding=UTF8
echo 'host all all all password' >>$PGDATA/pg_hba.conf
exec postgres -k /tmp -c 'listen_addresses=*' -c fsync=off
`,
  'gitea.sh': `set -e
export GITEA_WORK_DIR=/tmp/gitea HOME=/tmp/gitea USER=postgres
mkdir -p $HOME/custom/conf
printf '%s\\n' '[server]' OFFLINE_MODE=true DISABLE_SSH=true '[security]' INSTALL_LOCK=true '[cron.update_checker]' ENABLED=false \\
  '[database]' DB_TYPE=postgres HOST=db:5432 NAME=postgres USER=postgres "PASSWD=$PASSWORD" \\
  '[cache]' ADAPTER=redis "HOST=redis://:$PASSWORD@kv:6379/0" >$HOME/custom/conf/app.ini
gitea migrate
gitea admin user create --username team --password "$PASSWORD" --email team@example.com --must-change-password=false
exec gitea web
`,
};

describe('real applications on a server and in two homes', function () {
  this.timeout(400_000);
  const cluster = useCluster(4, { sites: 'public:1 nat:2 nat:3,4' });
  const { lab } = cluster;
  const project = useProject(cluster);
  let taps: Tap[] = [];
  eachGoesOn();

  before(async () => {
    const image = join(ROOT, 'test/database/applications-image');
    await must(image, [], { timeoutMs: 900_000 });
    await load(cluster, [1, 2, 3, 4], 'applications:skein', image, ['load']);
    taps = (['internet', 3] as const).map((place) => new Tap(lab, place, [...MARKERS, CONTROL]));
    await Promise.all(taps.map((tap) => tap.listening()));
  });
  after(() => Promise.all(taps.map((tap) => tap.close())));

  it('store what a visitor of the server sends', async () => {
    await project.write(FILES);
    await project.must('up');
    const url = `http://${await lab.run('address', 1)}:8090/api/v1/user/repos`;
    const post = ['-u', `team:${PASSWORD}`, '--json', JSON.stringify({ name: 'shop', description: DATA })];
    const { code, stdout } = await lab.exec(1, ['curl', '-s', '--fail-with-body', '--noproxy', '*', ...post, url]);
    assert.equal(code, 0, stdout);
    const query = 'PGPASSWORD=$PASSWORD psql -h db -U postgres -qtAc "select description from repository"';
    const cached = `redis-cli -h kv -a $PASSWORD --no-auth-warning echo ${DATA}`;
    const seen = await project.must('exec', '-T', 'proxy', 'sh', '-c', `${query}; ${cached}`);
    assert.equal(seen.stdout, `${DATA}\n${DATA}\n`);
  });

  it("answer the internet at the public port, and not at the database's", async () => {
    assert.deepEqual(await openTcpPorts(lab, 1), [6443, 7443, 8090, 10_250, 10_256]);
  });

  it('have shown no marker on any link, where clear text is seen', async () => {
    await lab.exec(3, ['bash', '-c', `echo ${CONTROL} >/dev/udp/${await lab.run('address', 1, '--public')}/9`]);
    await eventually('both captures have the clear text', 30_000, async () =>
      taps.every(({ seen }) => seen.has(CONTROL)),
    );
    assert.deepEqual(await Promise.all(taps.map((tap) => tap.close())), [0, 0], 'packets were missed');
    for (const { seen } of taps) assert.deepEqual([...seen], [CONTROL]);
  });
});
