/** A project that `skein up` has deployed moves to Git, and is operated there. Each test builds on the one before. */
import assert from 'node:assert/strict';
import type { Json } from '../../e2e/harness/api.js';
import { assertAccessible, Browser, chromiumProgram } from '../../e2e/harness/browser.js';
import type { Cluster } from '../../e2e/harness/cluster.js';
import type { Clone } from '../../e2e/harness/git-server.js';
import { composeFile, OFTEN, PASSWORD, until, useGit, WEB } from '../../e2e/harness/git.js';
import { dump } from '../../e2e/harness/report.js';

export function everyday(cluster: Cluster): void {
  const { server, git, skein, get, status, ends, serves } = useGit(cluster);
  const here = { deploy: { placement: { constraints: ['node.hostname == h1'] } } };
  const web = {
    ...WEB,
    ...here,
    env_file: '.env',
    ports: ['8090:80', '127.0.0.1:8091:80'],
    volumes: ['${PWD}/www:/www:ro', './data:/data', '/etc/localtime:/etc/localtime:ro'],
  };
  const file = (more = {}) => ({
    'compose.yaml': composeFile({ web: { ...web, volumes: ['./www:/www:ro', ...web.volumes.slice(1)], ...more } }),
  });
  const podOf = async (namespace = 'diary') =>
    (await cluster.readyPods(1, namespace, 'compose.skein.dev/service=web'))[0].metadata;
  const inPod = async (script: string, namespace = 'diary') =>
    cluster.kubectlMust(1, ['exec', '-n', namespace, (await podOf(namespace)).name, '--', 'sh', '-c', script]);
  const atLocalhost = (port: number, text: string) =>
    until(`localhost:${port} serves ${text}`, async () => {
      const { stdout } = await cluster.lab.exec(1, ['curl', '-s', '--noproxy', '*', `http://127.0.0.1:${port}`]);
      return stdout === text;
    });
  let clone: Clone;
  let first = '';
  async function byHand(command: string): Promise<string> {
    const { code, stdout, stderr } = await skein(command, '--project-directory', clone.directory);
    assert.equal(code, 0, stdout + stderr);
    return stdout + stderr;
  }

  it('adopts it without replacing a pod or closing a port, and goes back to up and forth', async () => {
    clone = await server.create('diary');
    const files = { '.gitignore': '.env', '.env': `PASSWORD=${PASSWORD}\n`, 'data/.gitkeep': '' };
    first = await clone.push({ ...file(), ...files, 'www/index.html': 'one', 'mnt-a\\x2db.mount': '' });
    await byHand('up');
    const { uid } = await podOf();
    const flags = ['--adopt', 'diary', '--env-file', `${clone.directory}/.env`, ...OFTEN];
    const added = await git([
      'add',
      'diary',
      ...server.flags('diary'),
      ...flags,
      '--status-token-file',
      server.file('token'),
    ]);
    const warnings = added.split('\n').flatMap((line) => (line.includes('Warning') ? line.split(': ').slice(-1) : []));
    const loopback = 'a port on 127.0.0.1 is open only on the machine that runs the pod';
    assert.deepEqual(warnings, cluster.agents.length > 1 ? [loopback] : []);
    await git(['pause', 'diary']);
    assert.match(await byHand('up'), /No changes[^]*after skein git resume diary/);
    assert.match(await git(['ls']), /diary +main +- +Changed .*skein up has deployed web/);
    await git(['resume', 'diary']);
    assert.match(await git(['sync', 'diary', '--force']), /No changes[^]*diary is up to date/);
    await ends('diary', await clone.push({ 'compose.yaml': composeFile({ web }) }), 'Deployed');
    assert.equal((await podOf()).uid, uid);
    for (const port of [8090, 8091]) await atLocalhost(port, 'one');
  });

  it("gives a commit that changes nothing a status, and stays with its branch when the forge's default changes", async () => {
    const commit = await clone.push({ README: '' });
    await until('its status', () =>
      server.statuses.some((one) => one['path']?.endsWith(commit) && one['state'] === 'success'),
    );
    await clone.git(['checkout', '-b', 'next']);
    await clone.push({ 'www/index.html': 'unreleased' }, 'next');
    await clone.git(['checkout', 'main']);
    await clone.git(['--git-dir', server.file('team/diary.git'), 'symbolic-ref', 'HEAD', 'refs/heads/next']);
    assert.equal(await git(['sync', 'diary']), 'diary is up to date.\n');
    await serves(':8090', 'one');
  });

  it('sets and unsets one variable', async () => {
    assert.match(await git(['env', 'set', 'diary', "NOTE=it's $5 #1"]), /\+ variable NOTE/);
    assert.equal(await inPod('echo "$PASSWORD $NOTE"'), `${PASSWORD} it's $5 #1\n`);
    assert.match(await git(['env', 'ls', 'diary']), /^\(all\) +PASSWORD +\*+\ndiary +NOTE +\*+$/m);
    assert.match(await git(['env', 'unset', 'diary', 'NOTE']), /- variable NOTE/);
    assert.match(await git(['env', 'unset', 'diary', 'NOTE'], 1), /has no variable NOTE/);
  });

  it('says what runs after a rollback and a stop', async () => {
    const [before] = (await status('diary')).deployments;
    await ends('diary', await clone.push({ 'www/index.html': 'two' }), 'Deployed');
    await byHand('rollback');
    assert.match(await git(['ls']), new RegExp(`diary +main +${before?.commit.slice(0, 8)} +RolledBack`));
    assert.match(await git(['sync', 'diary']), /^diary was changed by hand: \w{8} runs; .*--force/);
    await byHand('stop');
    assert.match(await git(['ls']), /diary +main +\w{8} +Stopped/);
    await git(['sync', 'diary', '--force']);
    await serves(':8090', 'two');
  });

  it('deploys a commit of its history or a tag, and keeps it until told otherwise', async () => {
    await clone.git(['tag', '-a', '-m', 'release', 'v2']);
    await clone.git(['push', 'origin', 'v2']);
    dump(await git(['deploy', 'diary', first.slice(0, 8)]));
    await clone.push({ 'www/index.html': 'three' });
    assert.match(await git(['sync', 'diary']), /^diary is pinned to/);
    await serves(':8090', 'one');
    assert.match(await git(['deploy', 'diary', 'v9'], 1), /has no tag v9\nNothing was changed/);
    await git(['deploy', 'diary', 'v2']);
    await serves(':8090', 'two');
    const history = await git(['history', 'diary']);
    dump(history + (await git(['ls'])));
    assert.match(history, new RegExp(`Running .*\ndiary +${first.slice(0, 8)} +Deployed`));
    await git(['deploy', 'diary', '--latest']);
    await serves(':8090', 'three');
  });

  it('sets a variable in the dashboard', async () => {
    const browser = await Browser.open(chromiumProgram() ?? 'chromium');
    try {
      const { page, errors } = await browser.page();
      await page.goto((await skein('ui', '--no-open')).stdout.trim());
      await page.getByRole('link', { name: 'Projects' }).first().click();
      await page.getByRole('link', { name: 'diary', exact: true }).first().click();
      await page.getByRole('tab', { name: 'Git' }).click();
      await page.getByRole('tab', { name: 'Versions' }).click();
      await page.getByRole('list', { name: 'Versions' }).getByText(first.slice(0, 8)).first().waitFor();
      await page.getByRole('tab', { name: 'Variables' }).click();
      await page.getByLabel('Name', { exact: true }).fill('GREETING');
      await page.getByLabel('Value', { exact: true }).fill('grüß dich');
      await page.getByRole('button', { name: 'Set', exact: true }).click();
      await until('the pod has it', async () => (await inPod('echo "$GREETING"')) === 'grüß dich\n');
      await assertAccessible(page, 'Variables');
      if (process.env['SKEIN_SCREENSHOTS'])
        await page.screenshot({ path: `${process.env['SKEIN_SCREENSHOTS']}/git.png` });
      await page.getByRole('button', { name: 'Unset GREETING' }).click();
      await page.getByRole('dialog').getByRole('button', { name: 'Unset' }).click();
      await until('it is gone', async () => (await inPod('echo "$GREETING"')) === '\n');
      assert.deepEqual(errors, []);
    } finally {
      await browser.close();
    }
  });

  const begins = (commit: string) =>
    until(`${commit} begins`, async () => (await status('diary')).deployments[0]?.commit === commit);

  it('ends the status of a commit that waits for its image when a newer one comes', async () => {
    const waiting = await clone.push(file({ image: 'late:1', pull_policy: 'never' }));
    await ends('diary', waiting, 'Waiting');
    await ends('diary', await clone.push(file()), 'Deployed');
    const states = server.statuses.filter((one) => one['path']?.endsWith(waiting)).map((one) => one['state']);
    assert.deepEqual(states, ['pending', 'error']);
  });

  it('takes back a commit that came between the listing and the fetch, and was then withdrawn', async () => {
    await git(['pause', 'diary']);
    const listed = await clone.push({ README: 'listed' });
    const withdrawn = await clone.push({ 'www/index.html': 'withdrawn' }, 'aside');
    await clone.git(['reset', '--hard', listed]);
    const setBranch = (commit: string) => clone.git(['push', '-f', 'origin', `${commit}:refs/heads/main`]);
    let listings = 0;
    // The main process lists the branches, then the run, and then its fetch.
    server.beforeListing = async () => {
      if (++listings === 3) await setBranch(withdrawn);
    };
    await git(['resume', 'diary']);
    await begins(withdrawn);
    await setBranch(listed);
    await ends('diary', listed, 'Deployed');
    await serves(':8090', 'three');
  });

  it('reports a run whose whole container was killed, and then finishes it', async () => {
    const [{ metadata, spec, status: pod }] = await cluster.readyPods(1, 'git-diary', '');
    const commit = await clone.push(file({ working_dir: '/www' }));
    await begins(commit);
    await cluster.lab.docker(Number(spec.nodeName.at(-1)), 'kill', pod.containerStatuses[0].containerID.split('//')[1]);
    await ends('diary', commit, 'Deployed');
    assert.match(await cluster.kubectlMust(1, ['logs', '-n', 'git-diary', metadata.name]), /the run was killed/);
  });

  it('gives a push no new port or path until an administrator allows it', async () => {
    await ends('diary', await clone.push(file({ ports: [...web.ports, '8092:80'] })), 'Held');
    assert.match(await git(['add', 'diary'], 1), /does not get port 8092 at localhost; --yes/);
    await git(['add', 'diary', '--yes']);
    await atLocalhost(8092, 'three');
    const media = server.file('media');
    await cluster.lab.exec(1, ['sh', '-c', `mkdir -p ${media}/films && echo film >${media}/films/a`]);
    const { message = '' } = await ends(
      'diary',
      await clone.push(file({ volumes: [...web.volumes, `${media}/films:/films`] })),
      'Failed',
    );
    assert.ok(message.includes(`skein git add diary --allow-path ${media}/films `), message);
    await git(['add', 'diary', '--allow-path', media, '--accept']);
    assert.equal(await inPod('cat /films/a'), 'film\n');
    assert.match(await git(['add', 'diary', '--allow-path', `${media}/films`], 1), /cannot both be allowed/);
  });

  it('brings a committed file into a directory that has become a volume, and holds its removal', async () => {
    await inPod('echo service >/data/own');
    await ends('diary', await clone.push({ 'data/settings': 'pushed\n', 'data/more': '' }), 'Deployed');
    assert.equal(await inPod('cat /data/settings /data/own'), 'pushed\nservice\n');
    const { message = '' } = await ends('diary', await clone.push({ 'data/settings': null }), 'Held');
    assert.match(message, /the project no longer has \.\/data\/settings/);
  });

  it('connects a proxy and a project on its network, and replaces neither at the next deployment', async () => {
    const stacks = await server.create('stacks');
    const on = (edge: object, more = {}) =>
      composeFile({ web: { ...WEB, networks: ['edge'], ...more } }, { networks: { edge } });
    await stacks.push({
      'proxy/compose.yaml': on({ name: 'edge' }, { ports: ['8093:80'] }),
      'proxy/www/index.html': 'proxy',
      'app/compose.yaml': on({ external: true }, { networks: { edge: { aliases: ['backend'] } }, env_file: '.env' }),
      'app/www/index.html': 'app',
    });
    assert.match(await git(['add', 'stacks', ...server.flags('stacks'), '--path', '*', ...OFTEN], 1), /app: .*env set/);
    assert.match(await git(['env', 'set', 'stacks', 'A=1'], 2), /several projects/);
    assert.match(await git(['env', 'set', 'stacks', '-p', 'app', 'A=1']), /not admitted yet/);
    await git(['add', 'stacks']);
    assert.equal(await inPod('echo $A', 'app'), '1\n');
    const fetch = `timeout 3 wget -qO- http://$(nslookup -type=a backend | awk '/^Address: / { print $2 }')`;
    await until('the proxy reaches it', async () => (await inPod(fetch, 'proxy')) === 'app');
    const uids = async () => (await get('/api/v1/namespaces/proxy/pods')).items.map((one: Json) => one.metadata.uid);
    const before = await uids();
    await git(['sync', 'stacks', '--force']);
    assert.deepEqual(await uids(), before);
    await stacks.push({ app: null });
    const { severity, remedy } = await until('the problem', async () =>
      (await get('/skein/v1/problems')).items.find((one: Json) => one.about.name === 'app'),
    );
    assert.deepEqual([severity, /skein git add stacks/.test(remedy)], ['warning', true]);
  });
}
