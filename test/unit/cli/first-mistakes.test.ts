/** What new users get wrong first, and the way forward that each error names. */
import assert from 'node:assert/strict';
import { chownSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startCluster, type TestCluster } from '../../integration/apiserver/cluster.js';
import { skein } from './terminal.js';

const COMPOSE = 'services:\n  web:\n    image: web\n  db:\n    image: db\n';
const MANIFEST = 'apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: notes\ndata:\n  a: b\n';

describe('first mistakes', function () {
  this.timeout(60_000);
  let cluster: TestCluster;
  let dir: string;
  const saved = (name: string, text: string) => {
    writeFileSync(join(dir, name), text);
    return join(dir, name);
  };
  const cli = (line: string, env = {}) => skein(line.split(' '), { env: { SKEIN_DATA_DIR: dir, ...env } });
  before(async () => {
    cluster = await startCluster();
    dir = mkdtempSync(join(tmpdir(), 'skein-mistakes-'));
    const servers = `clusters: [{name: c, cluster: {server: "${cluster.url}"}}]`;
    saved('admin.kubeconfig', `${servers}\ncontexts: [{name: x, context: {cluster: c}}]\ncurrent-context: x\n`);
  });
  after(async () => {
    await cluster.stop();
    rmSync(dir, { recursive: true });
  });

  it('kubeconfig creates ~/.kube, for the user who ran sudo', async () => {
    const home = join(dir, 'home');
    mkdirSync(home);
    const user = process.getuid?.() || 1234;
    chownSync(home, user, -1);
    const write = (file: string) => cli(`kubeconfig -o ${file}`, { SUDO_UID: String(user) });
    const accessTo = (path: string) => [statSync(path).uid, statSync(path).mode & 0o777];
    assert.equal((await write(`${home}/.kube/config`)).err, '');
    assert.match(readFileSync(`${home}/.kube/config`, 'utf8'), /current-context: x/);
    assert.deepEqual(accessTo(`${home}/.kube`), [user, 0o700]);
    assert.deepEqual(accessTo(`${home}/.kube/config`), [user, 0o600]);
    await write(`${dir}/elsewhere`);
    assert.deepEqual(accessTo(`${dir}/elsewhere`), [process.getuid?.(), 0o600]);
  });

  it('apply points to up for a Compose file', async () => {
    const { err } = await cli(`apply -f ${saved('compose.yaml', COMPOSE)}`);
    assert.match(err, /is a Compose file, not a Kubernetes manifest: deploy it with `skein up -f \S+compose.yaml`/);
  });

  it('logs and exec list the services for a mistyped one', async () => {
    const env = { COMPOSE_FILE: saved('compose.yaml', COMPOSE) };
    for (const line of ['logs wbe', 'exec wbe ls'])
      assert.equal((await cli(line, env)).err, 'error: pod or service "wbe" not found; the services are: db, web\n');
    assert.equal((await cli('logs wbe')).err, 'Error from server (NotFound): pods "wbe" not found\n');
  });

  it("the server's warning is printed once, however many requests get it", async () => {
    const endpoints = (name: string) => `{apiVersion: v1, kind: Endpoints, metadata: {name: ${name}}}`;
    const { err } = await cli(`apply -f ${saved('old.yaml', ['a', 'b', 'c'].map(endpoints).join('\n---\n'))}`);
    assert.match(err, /^Warning: .*deprecated.*\n$/);
  });

  for (const [command, text] of [
    ['apply -f', MANIFEST],
    ['up --dry-run -f', COMPOSE],
  ] as const) {
    it(`${command} names what pasting has left in the file`, async () => {
      const errorOf = async (pasted: string) => (await cli(`${command} ${saved('pasted.yaml', pasted)}`)).err;
      assert.match(await errorOf(`\`\`\`yaml\n${text}\`\`\`\n`), /line 1 is a Markdown code fence/);
      assert.match(await errorOf(`${text}\`\`\`\n`), /line [67] is a Markdown code fence/);
      assert.match(await errorOf(text.replaceAll(' ', '\u00a0')), /line [12] has a no-break space \(U\+00A0\)/);
      assert.match(await errorOf(text.replaceAll('  ', '\u00a0 ')), /line [24] has a no-break space/);
      assert.match(await errorOf(text.replaceAll('  ', '\u2003\u2003')), /line [24] has a Unicode space \(U\+2003\)/);
    });
  }

  it('fences and no-break spaces inside a string are kept', async () => {
    await cli(`apply -f ${saved('text.yaml', `${MANIFEST}  page: |\n    \`\`\`\n    \u00a0a:\u00a0b\n`)}`);
    const { data } = JSON.parse((await cli('get configmap notes -o json')).out);
    assert.equal(data.page, '```\n\u00a0a:\u00a0b\n');
  });
});
