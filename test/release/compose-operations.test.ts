/** Every command of docs/apps/compose-operations.md, typed into a shell in a project's directory, on two real hosts. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { chmod } from 'node:fs/promises';
import { join } from 'node:path';
import { useCluster } from '../e2e/harness/cluster.js';
import { useProject } from '../e2e/harness/compose.js';
import { ROOT } from '../e2e/harness/lab.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';
import { waiter } from '../support/eventually.js';

const compose = (extra = '') => `name: notes
services:
  db:
    image: busybox:skein
    command: sh -c 'echo db started; exec httpd -f -p 7000 -h /data'
    environment: [MODE=serve]
    volumes: [data:/data]
    networks: [back]
    healthcheck: {test: pidof httpd}
    stop_grace_period: 1s
  web:
    build: .
    command: sh -c 'echo "web $$MODE on $$HOSTNAME"; exec httpd -f -p 80 -h /site'
    environment: [MODE]
    ports: ['8080:80']
    volumes: ['./site:/site:ro']
    networks: [front, back]
    depends_on: {db: {condition: service_healthy}}
    deploy: {replicas: 2}
    stop_grace_period: 1s
  backup:
    image: busybox:skein
    profiles: [tools]
    command: ls /data
    volumes: ['data:/data:ro']
    networks: [front]
${extra}
volumes: {data: }
networks: {front: , back: }
`;
const SEARCH = '  search: {image: busybox:skein, command: sleep 9999, networks: [front], stop_grace_period: 1s}';
const dockerfile = (version: number) => `FROM busybox:skein
RUN echo ${version} >/version && printf '#!/bin/sh\\ntimeout 5 wget -qO- db:7000/row\\n' >/bin/migrate && chmod +x /bin/migrate
`;
const until = waiter(90_000, { pollMs: 500 });

describe('the operation of a Compose project on two hosts', function () {
  this.timeout(300_000);
  const cluster = useCluster(2);
  const project = useProject(cluster);
  const typed = new Set<string>();
  const children = new Set<ChildProcess>();
  const kubectl = (...args: string[]) => cluster.kubectlMust(1, ['-n', 'notes', ...args]);
  const leftovers = () => kubectl('get', 'pods,secrets,cm,netpol', '-l', 'compose.skein.dev/one-off', '-o', 'name');

  function start(line: string, { host = 1, cwd = project.directory, onTerminal = false } = {}) {
    typed.add(line);
    const shell = onTerminal ? ['script', '-qec', `exec ${line}`, '/dev/null'] : ['sh', '-c', `exec ${line}`];
    const { program, args, env } = cluster.lab.commandOn(host, ['env', '-C', cwd, ...shell]);
    const own = {
      PATH: `${join(project.directory, '.bin')}:${process.env['PATH']}`,
      KUBECONFIG: cluster.agent(host).kubeconfig,
      DOCKER_HOST: cluster.lab.dockerHost(host),
    };
    const child = spawn(program, args, { env: { ...process.env, ...env, ...own } });
    children.add(child);
    const seen = { out: '', err: '' };
    child.stdout.setEncoding('utf8').on('data', (text: string) => (seen.out += text));
    child.stderr.setEncoding('utf8').on('data', (text: string) => (seen.err += text));
    const ended = once(child, 'close').then(([code]) => {
      children.delete(child);
      console.log(`$ ${line}\n${seen.err}${seen.out}`);
      return { ...seen, code: code as number | null };
    });
    return { child, seen, ended };
  }
  function type(line: string, input = '', place = {}) {
    const { child, ended } = start(line, place);
    child.stdin.end(input);
    return ended;
  }
  async function must(line: string, input = '', place = {}): Promise<string> {
    const { code, out, err } = await type(line, input, place);
    assert.equal(code, 0, err + out);
    return out;
  }
  /** Types into an interactive shell, once it has shown its prompt. */
  async function converse(line: string, input: string) {
    const { child, seen, ended } = start(line, { onTerminal: true });
    await until(() => /[#$] /.test(seen.out));
    child.stdin.write(input);
    return ended;
  }

  before(async () => {
    await project.write({
      'compose.yaml': compose(),
      '.env': 'MODE=first\n',
      'site/index.html': 'one\n',
      Dockerfile: dockerfile(1),
      '.bin/skein': `#!/bin/sh\nexec ${commandLine(MAIN).join(' ')} "$@"\n`,
    });
    await chmod(join(project.directory, '.bin/skein'), 0o755);
  });
  afterEach(() => children.forEach((child) => child.kill('SIGKILL')));

  it('runs a command before the first up, and starts what it depends on', async () => {
    const { code, out } = await type('skein run --rm --storage-class skein-local web cat /version');
    assert.deepEqual([code, out], [0, '1\n']);
    assert.equal(await must('skein ps --services --all'), 'db\n');
    await must('skein up');
  });

  it('lists containers, and runs commands in them', async () => {
    assert.match(
      await must('skein ps'),
      /^db-0 +db +busybox:skein +Up \w+ \(healthy\) +h\d +-\n(web-.* 8080->80\/tcp\n){2}/m,
    );
    assert.match(await must('skein ps --all --format json web'), /^(\{.*"State":"running".*\}\n){2}$/);
    assert.match(await must('skein exec --index 2 -e LANG=C -w /site web ls -l'), /index\.html/);
    await must(`skein exec db sh -c 'cat >/data/row; head -c 3000000 /dev/urandom >/data/blob'`, 'kept\n');
    await must('skein exec -T db tar cz -C /data . > data.tar.gz');
    assert.equal(
      await must('tar xzOf data.tar.gz ./blob | md5sum'),
      await must("skein exec db sh -c 'md5sum </data/blob'"),
    );
    const { code, out } = await converse('skein exec db sh', 'tty; exit 5\n');
    assert.match(out, /^\/dev\/pts\/\d/m);
    assert.equal(code, 5);
  });

  it("runs one-off commands on the service's networks and volumes", async () => {
    await must(`sed -i 's/^volumes:/${SEARCH}\\n&/' compose.yaml`);
    await must('skein up');
    assert.equal(await must('skein run --rm web migrate'), 'kept\n');
    assert.equal((await type('skein run --rm search sh -c "timeout 2 wget -qO- db:7000/row || exit 9"')).code, 9);
    assert.equal(await must('skein run --rm backup'), 'blob\nrow\n');
    assert.equal(
      await must('skein run --rm db cat /data/blob | md5sum'),
      await must('tar xzOf data.tar.gz ./blob | md5sum'),
    );
    assert.equal(await must('skein run --rm db tr a-z A-Z', 'input\n'), 'INPUT\n');
    const { code, out } = await converse('skein run --rm -u 70 -e MODE=check db sh', 'echo $MODE $(id -u); exit 6\n');
    assert.match(out, /^check 70/m);
    assert.equal(code, 6);
    const missing = await type('skein run --rm db no-such-program');
    assert.match(missing.err, /no-such-program/);
    assert.notEqual(missing.code, 0);
    await must('skein run --rm db yes | head -1');
    assert.equal(await leftovers(), '');
  });

  it('sends a one-off container no traffic, and deletes it at Ctrl-C', async () => {
    const { child, seen, ended } = start(`skein run --rm db sh -c 'echo here; exec httpd -f -p 7000'`);
    await until(() => seen.out === 'here\n');
    const nodes = (await must('skein ps --format json db')).trim().split('\n');
    assert.deepEqual([nodes.length, new Set(nodes.map((line) => JSON.parse(line).Node)).size], [2, 1]);
    assert.doesNotMatch(await kubectl('get', 'endpointslices', '-o', 'yaml'), /-run-/);
    child.kill('SIGINT');
    assert.equal((await ended).code, 130);
    assert.equal(await leftovers(), '');
  });

  it('follows logs through a restart of the service and of an agent', async () => {
    assert.match(
      await must('skein logs --tail 20 web db'),
      /^db-0 +\| db started\n(web-\w{5} +\| web first on .*\n){2}$/,
    );
    const { child, seen, ended } = start('skein logs -f');
    const count = (pattern: RegExp) => seen.out.match(pattern)?.length ?? 0;
    await until(() => count(/web first/g) === 2);
    assert.match(await must('skein restart web'), /web: 2\/2 ready\n$/);
    await until(() => count(/web first/g) === 4);
    for (const agent of cluster.agents) {
      await agent.kill();
      await agent.start();
      await cluster.allReady(90_000);
    }
    await until(async () => (await type('skein restart')).code === 0);
    await until(() => count(/web first/g) >= 6 && count(/db started/g) >= 2);
    child.kill('SIGINT');
    const lines = (await ended).out.match(/web first.*/g);
    assert.equal(new Set(lines).size, lines?.length);
    assert.match(await must('skein up --dry-run=server'), /^No changes/);
  });

  it('rolls back from another computer, keeps the data, and undoes that', async () => {
    await project.write({ 'compose.yaml': compose() });
    await must('skein up');
    const next = { '.env': 'MODE=second\n', 'site/index.html': 'two\n', Dockerfile: dockerfile(2) };
    await project.write({ ...next, 'compose.yaml': compose(SEARCH) });
    await must('skein up');
    await must('skein up');
    await must(`skein exec db sh -c 'echo newer >/data/row'`);
    const state = async () =>
      (await must(`skein exec web sh -c 'echo $MODE; cat /version /site/index.html; migrate'`)) +
      (await must('skein ps --services'));
    assert.match(await must('skein rollback --dry-run'), /^delete deployment\/search$/m);
    assert.equal(await state(), 'second\n2\ntwo\nnewer\ndb\nsearch\nweb\n');
    const elsewhere = { host: 2, cwd: '/' };
    assert.match(
      await must('skein rollback --project-name notes', '', elsewhere),
      /Data in volumes is not rolled back/,
    );
    assert.equal(await state(), 'first\n1\none\nnewer\ndb\nweb\n');
    await must('skein rollback');
    assert.equal(await state(), 'second\n2\ntwo\nnewer\ndb\nsearch\nweb\n');
    // Each version has a Secret, and a ReplicaSet that keeps its image in the registry.
    const versions = (await must('skein history')).match(/^\d+ /gm)?.length;
    const kept = (await kubectl('get', 'secrets,rs', '-o', 'name')).match(/notes\.version|version-images/g)?.length;
    assert.deepEqual([versions, kept], [6, 12]);
    await must('skein rollback --to 1');
    assert.equal(await state(), 'first\n1\none\nnewer\ndb\nweb\n');
    await must('skein rollback');
  });

  it('checks the files, copies files and sends a signal', async () => {
    assert.equal(await must('skein config --quiet'), '');
    assert.deepEqual((await must('skein config --services')).trim().split('\n').toSorted(), ['db', 'search', 'web']);
    // The last rollback has returned when its new pods were ready.
    await until(async () => !(await kubectl('get', 'pods')).includes('Terminating'));
    assert.equal(
      await must("skein ps --format '{{.Service}} {{.State}}'"),
      'db running\nsearch running\nweb running\nweb running\n',
    );
    await must('skein cp db:/data ./data-copy');
    assert.equal(await must('md5sum <data-copy/blob'), await must('tar xzOf data.tar.gz ./blob | md5sum'));
    await project.write({ 'seed.sql': 'select 1;\n' });
    await must('skein cp ./seed.sql db:/tmp/');
    assert.equal(await must('skein exec db cat /tmp/seed.sql'), 'select 1;\n');
    assert.equal((await must('skein kill -s HUP web')).match(/web-/g)?.length, 2);
  });

  it('runs tests as a project of their own', async () => {
    const test = "{image: busybox:skein, command: sh -c 'echo tested; exit 3'}";
    await project.write({ 'checks/compose.yaml': `services: {test: ${test}}\n` });
    const place = { cwd: join(project.directory, 'checks') };
    const { code, out } = await type('skein up --exit-code-from test', '', place);
    assert.deepEqual([code, /\| tested$/m.test(out)], [3, true]);
    await must('skein down', '', place);
  });

  it('leaves only the volume after down', async () => {
    await must('skein stop');
    assert.equal(await must('skein ps --services'), '');
    await must('skein start');
    assert.equal(await must('skein ps --services'), 'db\nsearch\nweb\n');
    await must('skein run -d db sleep 9999');
    await must('skein down');
    await until(
      async () => (await kubectl('get', 'all,secrets,netpol,pvc', '-o', 'name')) === 'persistentvolumeclaim/data\n',
    );
  });

  it('has run every command of the manual', () => {
    const shown = readFileSync(join(ROOT, 'docs/apps/compose-operations.md'), 'utf8').match(/(?<=^\$ ).*/gm) ?? [];
    assert.deepEqual([shown.length > 0, shown.filter((line) => !typed.has(line))], [true, []]);
  });
});
