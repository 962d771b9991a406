/** Good and bad commits to a repository with two projects, over SSH. Each test builds on the one before. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import type { Json } from '../../e2e/harness/api.js';
import { assertAccessible, Browser, chromiumProgram } from '../../e2e/harness/browser.js';
import type { Cluster } from '../../e2e/harness/cluster.js';
import { must } from '../../e2e/harness/command.js';
import { type Clone } from '../../e2e/harness/git-server.js';
import {
  composeFile,
  encryptedFor,
  IMAGE,
  OFTEN,
  PASSWORD,
  until,
  useGit,
  VOLUME,
  WEB,
} from '../../e2e/harness/git.js';
import { describeGets, HttpLoad } from '../../e2e/harness/http-load.js';
import { commandLine, MAIN } from '../../e2e/harness/program.js';
import { dump } from '../../e2e/harness/report.js';
import { summaryOf, webhookServer } from '../../support/alert-servers.js';
import { eventually } from '../../support/eventually.js';

const DB = { image: IMAGE, command: 'sleep 1d', volumes: ['data:/data'], stop_grace_period: '1s' };

export function deployments(cluster: Cluster): void {
  const { server, address, git, skein, get, status, ends, serves, problem } = useGit(cluster);
  const uids = async (path: string) =>
    (await get(`/api/v1/namespaces/${path}`)).items.map(({ metadata }: Json) => metadata.uid);
  const shop = (more = {}) => ({
    'stacks/shop/compose.yaml': composeFile({
      web: { ...WEB, ports: ['8080:80'], environment: ['PASSWORD'], ...more },
    }),
  });
  let clone: Clone;
  let added = '';

  async function withoutFailedRequests(work: () => Promise<unknown>): Promise<void> {
    const load = new HttpLoad(cluster.lab, 1, `http://${cluster.lab.address(1)}:8080/`, { perSecond: 10 });
    const outcome = await Promise.allSettled([work()]);
    const notes = await load.stop();
    if (outcome[0].status === 'rejected') throw outcome[0].reason;
    assert.ok(notes.length > 0 && notes.every((one) => one.status === 200), describeGets(notes));
  }

  it('asks for the host key, waits for the deploy key, and deploys each project', async () => {
    clone = await server.create('home');
    await clone.push({
      ...shop(),
      'stacks/shop/www/index.html': 'one',
      'stacks/wiki/compose.yaml': composeFile({ db: DB }, VOLUME),
    });
    await writeFile(server.file('prod.env'), `PASSWORD=${PASSWORD}\n`);
    added = await git(
      ['add', 'home', server.url('ssh', 'home'), '--path', 'stacks/*', '--env-file', server.file('prod.env'), ...OFTEN],
      1,
    );
    assert.ok(added.includes(await server.fingerprint()), added);
    const adding = git(['add', 'home', '--host-key', await server.fingerprint()]);
    await until('the key is refused', async () => (await status('home')).failure?.reason === 'Denied');
    await server.authorize(/ssh-ed25519 .*/.exec(added)?.[0] ?? '');
    dump(added + (await adding) + (await git(['ls'])));
    await serves(':8080', 'one');
  });

  it('serves a changed file and a new secret without a failed request, and leaves the other project alone', async () => {
    const wiki = async () => [
      await uids('wiki/pods'),
      (await status('home')).deployments.find((one) => one.namespace === 'wiki'),
    ];
    const before = await wiki();
    await withoutFailedRequests(async () => {
      const commit = await clone.push({
        'stacks/shop/www/index.html': 'two',
        'stacks/shop/www/hidden.age': await encryptedFor(added, 'from-age'),
      });
      const pushedMs = Date.now();
      const { sinceMs } = await ends('home', commit, 'Deployed');
      dump(`up began ${sinceMs - pushedMs} ms after the push, and took ${Date.now() - sinceMs} ms`);
    });
    await serves(':8080', 'two');
    await serves(':8080/hidden', 'from-age');
    assert.deepEqual(await wiki(), before);
  });

  it('writes nothing while it is idle', async () => {
    const paths = ['/api/v1/namespaces/git-home/configmaps', '/apis/coordination.k8s.io/v1/namespaces/git-home/leases'];
    const objects = () => Promise.all(paths.map(async (path) => (await get(path)).items));
    await until('the run has ended', async () => !(await objects())[1][0].spec?.holderIdentity);
    const [before, polls] = [await objects(), server.connections];
    await until('three more polls', () => server.connections >= polls + 3);
    assert.deepEqual(await objects(), before);
    const [{ spec, status: pod }] = await cluster.readyPods(1, 'git-home', '');
    const pid = await cluster.lab.pidOf(
      Number(spec.nodeName.at(-1)),
      pod.containerStatuses[0].containerID.split('//')[1],
    );
    dump((await readFile(`/proc/${pid.trim()}/status`, 'utf8')).match(/^(VmRSS|RssAnon).*/gm)?.join('\n') ?? '');
  });

  it('begins a run at a request, long before the next poll', async () => {
    await git(['add', 'home', '--interval', '1h']);
    const [polls, settings] = [server.connections, () => get('/api/v1/namespaces/git-home/configmaps/settings')];
    const { data } = await settings();
    const syncing = git(['sync', 'home']);
    await eventually('the request is stored', 60_000, async () => (await settings()).data.json !== data.json);
    const { tookMs } = await eventually('the server is asked', 60_000, () => server.connections > polls);
    dump(`the runner reached the server ${tookMs} ms after the request`);
    assert.equal(await syncing, 'home is up to date.\n');
    await git(['add', 'home', ...OFTEN]);
  });

  it('rolls a crashing commit back once, alerts, and shows no secret', async () => {
    const receiver = await webhookServer(undefined, address());
    try {
      const [program, ...args] = commandLine(
        MAIN,
        'alerts',
        'add',
        'hook',
        '--type',
        'webhook',
        '--kubeconfig',
        cluster.kubeconfig,
        '-s',
        `https://${cluster.lab.address(1)}:6443`,
      );
      await must(program, args, { input: `${receiver.url}/hook\n` });
      await withoutFailedRequests(async () =>
        ends('home', await clone.push(shop({ command: 'sh -c "echo is $$PASSWORD; exit 3"' })), 'Failed'),
      );
      const before = await status('home');
      await clone.push({ README: 'unrelated' });
      await until(
        'the next commit is seen',
        async () => ![undefined, before.seen].includes((await status('home')).seen),
      );
      assert.deepEqual((await status('home')).deployments, before.deployments);
      assert.match(await git(['logs', 'home', 'shop']), /is \*\*\*[^]*The update was rolled back\./);
      assert.doesNotMatch(
        JSON.stringify([await get('/api/v1/configmaps'), await get('/api/v1/events')]),
        new RegExp(`${PASSWORD}|from-age`),
      );
      await until('the alert', () =>
        receiver.notifications('/hook').flatMap(summaryOf).includes('firing GitDeploymentFailed shop'),
      );
    } finally {
      await receiver.close();
    }
  });

  it('deploys an image that comes late', async () => {
    const commit = await clone.push(shop({ image: 'late:${SKEIN_COMMIT}', pull_policy: 'never' }));
    await ends('home', commit, 'Waiting');
    for (const { host } of cluster.agents) await cluster.lab.docker(host, 'tag', IMAGE, `late:${commit}`);
    await ends('home', commit, 'Deployed');
  });

  it('refuses a host path and a new name, and holds a new warning about exposure until it is accepted', async () => {
    const refusal = async (changes: Record<string, string>) =>
      (await ends('home', await clone.push(changes), 'Failed')).message ?? '';
    assert.match(await refusal(shop({ volumes: [`${server.folder}:/www`] })), /violates PodSecurity.*--privileged/);
    assert.match(
      await refusal({ 'stacks/shop/compose.yaml': composeFile({ web: WEB }, { name: 'other' }) }),
      /is now named other/,
    );
    await ends('home', await clone.push(shop({ logging: { driver: 'none' } })), 'Held');
    assert.match(await git(['sync', 'home', '--accept']), /Project shop is up[^]*home is up to date/);
  });

  it('deletes nothing when the repository is unreachable, emptied or rewritten, or has another host key', async () => {
    const [claims, pods] = [await uids('wiki/persistentvolumeclaims'), await uids('wiki/pods')];
    const fails = (text: RegExp) =>
      until(String(text), async () => text.test((await status('home')).failure?.message ?? ''));
    assert.equal(claims.length, 1);
    server.isDown = true;
    await problem('GitSourceUnreadable').finally(() => (server.isDown = false));
    await clone.push({ stacks: null });
    await fails(/has no Compose file/);
    assert.deepEqual(await uids('wiki/pods'), pods);
    await clone.git(['checkout', '--orphan', 'rewritten']);
    await clone.push({ 'stacks/wiki/compose.yaml': composeFile({ other: { ...DB, volumes: [] } }) });
    assert.match(await git(['sync', 'home'], 1), /shop: Failed: .*has no Compose file; nothing was removed/);
    await server.replaceHostKey();
    await fails(/the host key of .* is SHA256:.*, not SHA256:/);
    assert.deepEqual(await uids('wiki/persistentvolumeclaims'), claims);
    await serves(':8080', 'two');
  });

  it('takes over a running project only when told to, and not if its pods could then not be replaced', async () => {
    const notes = await server.create('notes');
    await notes.push({ 'compose.yaml': composeFile({ db: { ...DB, volumes: [`${server.folder}:/host:ro`] } }) });
    const up = () => skein('up', '--project-directory', notes.directory);
    assert.equal((await up()).code, 0);
    const pods = await uids('notes/pods');
    assert.match(await git(['add', 'notes', ...server.flags('notes')], 1), /exists; with --adopt notes/);
    assert.match(await git(['add', 'notes', '--adopt', 'notes'], 1), /hostPath[^]*add --privileged/);
    await git(['add', 'notes', '--adopt', 'notes', '--privileged', '--accept']);
    assert.deepEqual(await uids('notes/pods'), pods);
    assert.match((await up()).stderr, /this project is deployed from Git/);
  });

  it('shows the commit, the result and the log in the dashboard', async () => {
    const browser = await Browser.open(chromiumProgram() ?? 'chromium');
    try {
      const { page, errors } = await browser.page();
      await page.goto((await skein('ui', '--no-open')).stdout.trim());
      await page.getByRole('link', { name: 'Projects' }).first().click();
      await page.getByRole('link', { name: 'shop', exact: true }).first().click();
      await page.getByRole('tab', { name: 'Git' }).click();
      const commit = await clone.git(['rev-parse', '--short=8', 'HEAD']);
      assert.match(
        await page.getByLabel('Log of the deployment').innerText(),
        new RegExp(`Deploying ${commit}[^]*no Compose file`),
      );
      await assertAccessible(page, 'Git');
      assert.deepEqual(errors, []);
    } finally {
      await browser.close();
    }
  });
}
