/** A Compose project with Debian's PostgreSQL on three hosts: updated under load, rolled back, and kept through the loss of a machine. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { useProject } from '../e2e/harness/compose.js';
import { describeGets, HttpLoad } from '../e2e/harness/http-load.js';
import { ROOT } from '../e2e/harness/lab.js';
import { eventually } from '../support/eventually.js';

const FILES = {
  'compose.yaml': `name: notes
services:
  notes_db:
    image: postgres:skein
    user: postgres
    command: sh /start.sh
    volumes: [./start.sh:/start.sh:ro, 'data:/var/lib/postgresql']
    healthcheck: {test: pg_isready -h notes_db, interval: 5s}
  migrate:
    image: postgres:skein
    command: psql -h notes_db -U postgres -c "create table if not exists notes as select 'hello' as text"
    depends_on: {notes_db: {condition: service_healthy}}
  api:
    image: postgres:skein
    command: [perl, /api.pl]
    volumes: [./api.pl:/api.pl:ro]
    expose: [7000]
    init: true
    depends_on: {migrate: {condition: service_completed_successfully}}
  web:
    build: web
    environment: [VERSION]
    ports: ['8080:80']
    deploy: {replicas: 2}
    stop_grace_period: 4s
    depends_on: [api]
volumes: {data: {x-skein: {size: 1g, max_loss: 60s}}}
`,
  // Only postgres may write to the volume, which has the owner of the image's directory.
  'start.sh': `set -e
PATH=$PATH:$(echo /usr/lib/postgresql/*/bin)
export PGDATA=/var/lib/postgresql/data
[ -s $PGDATA/PG_VERSION ] || { initdb --auth=trust; echo 'host all all all trust' >>$PGDATA/pg_hba.conf; }
rm -f $PGDATA/postmaster.pid
exec postgres -k /tmp -c 'listen_addresses=*'
`,
  'api.pl': `use IO::Socket::INET;
my $server = IO::Socket::INET->new(LocalPort => 7000, Listen => 50, ReuseAddr => 1);
while (my $client = $server->accept) { print $client qx(psql -h notes_db -U postgres -qtAc 'select text from notes'); close $client }
`,
  'web/Dockerfile': `FROM busybox:skein
COPY notes /www/cgi-bin/notes
RUN chmod +x /www/cgi-bin/notes
CMD ["sh", "-c", "[ $VERSION != broken ] || exit 3; echo $VERSION >/www/index.html; exec httpd -f -p 80 -h /www"]
`,
  'web/notes': "#!/bin/sh\nprintf 'Content-Type: text/plain\\n\\n'\nnc -w 5 api 7000 </dev/null\n",
  '.env': 'VERSION=1\n',
};

describe('a Compose project with PostgreSQL on three hosts', function () {
  this.timeout(600_000);
  const cluster = useCluster(3);
  const project = useProject(cluster);
  const url = (host: number, path = '') => `http://${cluster.agent(host).address}:8080/${path}`;
  const serves = (host: number, text: string) =>
    eventually(`the site shows ${text}`, 120_000, async () => {
      const { stdout } = await cluster.lab.exec(host, ['curl', '-s', '-m', '6', url(host, 'cgi-bin/notes')]);
      return stdout === text || undefined;
    });

  async function underLoad<T>(work: () => Promise<T>) {
    const load = new HttpLoad(cluster.lab, 2, url(2));
    const outcome = work();
    await Promise.allSettled([outcome]);
    const notes = await load.stop();
    const result = await outcome;
    console.log(describeGets(notes));
    assert.deepEqual([...new Set(notes.map(({ status }) => status))], [200]);
    return { result, versions: [...new Set(notes.map(({ body }) => body.trim()))] };
  }

  before(async () => {
    const image = join(ROOT, 'test/database/image');
    await must(image, [], { timeoutMs: 500_000 });
    await Promise.all(
      [1, 2, 3].map((host) =>
        must(image, ['load'], { env: { DOCKER_HOST: cluster.lab.dockerHost(host) }, timeoutMs: 300_000 }),
      ),
    );
    await project.write(FILES);
  });

  it('serves from its database', async () => {
    const { stdout, tookMs } = await project.must('up');
    const served = await serves(3, 'hello\n');
    console.log(`${stdout}from skein up to serving: ${Math.round(tookMs + served.tookMs)} ms`);
  });

  it('is updated without a failed request', async () => {
    await project.write({ '.env': 'VERSION=2\n', 'web/Dockerfile': `${FILES['web/Dockerfile']}COPY notes /copy\n` });
    const { result, versions } = await underLoad(() => project.must('up'));
    console.log(result.stdout);
    assert.match(result.stdout, /web: sent 2 of 5 blobs/);
    assert.deepEqual(versions, ['1', '2']);
  });

  it('is rolled back without a failed request', async () => {
    await project.write({ '.env': 'VERSION=broken\n' });
    const { result, versions } = await underLoad(() => project.skein('up', '--rollback'));
    console.log(result.stdout + result.stderr.slice(result.stderr.indexOf('error:')));
    assert.match(result.stderr, /The update was rolled back\.\n$/);
    assert.deepEqual(versions, ['2']);
  });

  it("survives the loss of the database's machine", async () => {
    const kubectl = (...args: string[]) => cluster.kubectlMust(1, ['-n', 'notes', ...args]);
    await kubectl('wait', 'pvc/data', '--for=condition=skein.dev/Copied', '--timeout=50s');
    const lost = Number((await kubectl('get', 'pod', 'notes-db-0', '-o', 'jsonpath={.spec.nodeName}')).slice(1));
    await cluster.agent(lost).kill();
    await cluster.lab.run('kill', lost);
    const { tookMs } = await serves((lost % 3) + 1, 'hello\n');
    console.log(`serving again ${Math.round(tookMs)} ms after the loss of h${lost}`);
  });
});
