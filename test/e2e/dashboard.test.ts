/** The dashboard in Chromium, on three hosts: each view, and what becomes of an open page when peers die and part. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:tls';
import type { Locator, Page } from 'playwright-core';
import { receiverSecret } from '../../src/api/alerts/receiver.js';
import { PROBLEMS_PATH, type ProblemList } from '../../src/api/problems/problem.js';
import { assertAccessible, Browser, chromiumProgram } from './harness/browser.js';
import type { Json } from './harness/api.js';
import { useCluster } from './harness/cluster.js';
import { must } from './harness/command.js';
import { useProject } from './harness/compose.js';
import { loudlySkipped, note } from './harness/report.js';
import { eachGoesOn } from './harness/steps.js';
import { eventually } from '../support/eventually.js';
import { webhookServer } from '../support/alert-servers.js';

/** Pods end at once when they are told to. */
const SHOP = `
apiVersion: apps/v1
kind: Deployment
metadata: { name: shop }
spec:
  replicas: 2
  selector: { matchLabels: { app: shop } }
  template:
    metadata: { labels: { app: shop } }
    spec:
      terminationGracePeriodSeconds: 0
      volumes: [{ name: shelf, configMap: { name: shelf } }]
      containers:
        - name: app
          image: busybox:1.36
          command: [sh, -c, 'while true; do echo "sold <b>tea</b>"; sleep 1; done']
          volumeMounts: [{ name: shelf, mountPath: /shelf }]
---
apiVersion: v1
kind: Service
metadata: { name: shop }
spec: { selector: { app: shop }, ports: [{ port: 80 }] }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: shelf }
data: { tea: green }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: broken }
spec:
  selector: { matchLabels: { app: broken } }
  template:
    metadata: { labels: { app: broken } }
    spec:
      containers: [{ name: app, image: 'busybox:1.36', envFrom: [{ configMapRef: { name: settings } }] }]
`;

/** Somebody who may look into one namespace. */
const VIEWER = `
apiVersion: v1
kind: ServiceAccount
metadata: { name: viewer }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: viewer }
subjects: [{ kind: ServiceAccount, name: viewer, namespace: default }]
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view }
`;

const ROUTED = `apiVersion: apps/v1
kind: Deployment
metadata: {name: routed}
spec:
  selector: {matchLabels: {app: routed}}
  template:
    metadata: {labels: {app: routed}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: c, image: 'busybox:skein', command: [httpd, -f], ports: [{containerPort: 80, hostPort: 8082}]}]
---
apiVersion: v1
kind: Service
metadata: {name: routed}
spec: {selector: {app: routed}, ports: [{port: 80}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: routed}
spec: {gatewayClassName: skein, listeners: [{name: web, protocol: HTTP, port: 8081}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: routed}
spec: {parentRefs: [{name: routed}], hostnames: [routed.test], rules: [{backendRefs: [{name: routed, port: 80}]}]}
`;

const BLOG = `name: blog
services:
  web:
    image: busybox:skein
    command: sh -c 'echo hello >/site/index.html; head -c 8388608 /dev/urandom >/site/photo; echo serving; exec httpd -f -h /site'
    ports: ['8080:80']
    volumes: [site:/site]
    stop_grace_period: 1s
volumes: {site: {x-skein: {size: 64m}}}
`;

const SHELF = '/api/v1/namespaces/default/configmaps/shelf';

describe('the dashboard', function () {
  this.timeout(180_000);
  const program = chromiumProgram();
  if (program === undefined) {
    before(function () {
      loudlySkipped('the dashboard in a browser: there is no Chromium (Debian: apt install chromium)');
      this.skip();
    });
  }
  const cluster = useCluster(program === undefined ? 0 : 3, {
    problems: [
      /^Deployment default\/broken cannot be started/,
      /^PersistentVolumeClaim blog\/site failed over/,
      /^Node h\d has set data aside/,
    ],
  });
  const project = useProject(cluster);
  eachGoesOn();
  let browser: Browser;
  let wary: Browser | undefined;
  let page: Page;
  let errors: string[];
  before(async function () {
    if (program !== undefined) browser = await Browser.open(program);
  });
  after(async function () {
    await wary?.close();
    if (program !== undefined) await browser.close();
  });

  const view = async (name: string) => {
    await page.getByRole('navigation').getByRole('link', { name }).click();
    await title(name).waitFor();
  };
  const title = (name: string) => page.getByRole('heading', { name, exact: true, level: 1 });
  const row = (name: RegExp): Locator => page.getByRole('row', { name }).first();
  const button = (name: string) => page.getByRole('main').getByRole('button', { name, exact: true });
  const confirm = (name: string) => page.getByRole('dialog').getByRole('button', { name, exact: true }).click();

  const cli = (...words: string[]) => {
    const agent = cluster.agent(1);
    const { program: skein, args, env } = agent.skein(...words, '--data-dir', agent.dataDir);
    return must(skein, args, { env });
  };

  it('opens signed in, and tells what is wrong with the way out', async () => {
    await (await cluster.api(1)).applyYaml(SHOP);
    const address = (await cli('ui', '--no-open')).trim();
    ({ page, errors } = await browser.page());
    await page.goto(address);
    await page.getByText('It needs the ConfigMap settings, which does not exist.').waitFor();
    assert.equal(new URL(page.url()).hash, '#/', 'the token left the address');
    await assertAccessible(page, 'Overview');
    const paintedMs = await page.evaluate('performance.getEntriesByName("first-contentful-paint")[0].startTime');
    note(`content after ${Number(paintedMs).toFixed(0)} ms`);
  });

  it('lists pods as they come, by keyboard', async () => {
    await page.keyboard.press('g');
    await page.keyboard.press('p');
    await title('Pods').waitFor();
    await row(/^shop-.*Running/).waitFor();
    await assertAccessible(page, 'Pods');
    // Not where a later test drains, or kills.
    const nodeSelector = { 'kubernetes.io/hostname': 'h2' };
    const containers = [{ name: 'c', image: 'busybox:1.36' }];
    const spec = { nodeSelector, terminationGracePeriodSeconds: 0, containers };
    const api = await cluster.api(2);
    await api.call('POST', '/api/v1/namespaces/default/pods', { metadata: { name: 'latecomer' }, spec });
    await row(/^latecomer/).waitFor();
    await page.keyboard.press('/');
    await page.keyboard.type('app=shop running');
    await row(/^latecomer/).waitFor({ state: 'detached' });
    // Into the list, to the second row, and to its page.
    for (const key of ['Enter', 'j', 'Enter']) await page.keyboard.press(key);
    await page.getByRole('heading', { name: /^shop-/, level: 1 }).waitFor();
  });

  it('shows a pod with its log, a shell, its events and volumes', async () => {
    await page.getByRole('log').getByText('sold <b>tea</b>').first().waitFor();
    await assertAccessible(page, 'a pod');
    await page.getByRole('tab', { name: 'Shell' }).click();
    const screen = page.locator('.xterm-rows');
    await screen.getByText('/ #').waitFor();
    await page.keyboard.type('cat /shelf/tea; echo\n');
    await screen.getByText(/^green/).waitFor();
    await page.getByRole('tab', { name: 'Events' }).click();
    await page.getByText('Started container app').waitFor();
    await page.getByRole('tab', { name: 'Use' }).click();
    await page.getByRole('link', { name: 'shelf' }).waitFor();
  });

  it('scales a workload, changes it, and rolls it back', async () => {
    await view('Workloads');
    await assertAccessible(page, 'Workloads');
    await row(/^shop/).getByRole('link').click();
    await page.getByLabel('Replicas').fill('3');
    await button('Scale').click();
    await page.getByText('3 of 3').waitFor();
    await button('Restart').click();
    await confirm('Restart');
    await page.getByRole('tab', { name: 'Versions' }).click();
    await page.getByRole('heading', { name: 'Version 2' }).waitFor();
    await assertAccessible(page, 'a workload');
    await button('Roll back to this').click();
    await confirm('Roll back');
    await page.getByRole('heading', { name: 'Version 3' }).waitFor();
  });

  it('previews an edit of a workload as just the changed line', async () => {
    await button('Edit').click();
    const text = await page.getByLabel('Manifest').inputValue();
    await page.getByLabel('Manifest').fill(text.replace('sleep 1;', 'sleep 2;'));
    await button('Show what changes').click();
    const changed = page.getByLabel('Differences').locator('.added, .removed');
    await changed.first().waitFor();
    assert.deepEqual(
      (await changed.allInnerTexts()).map((line) => /sleep \d/.exec(line)?.[0]),
      ['sleep 1', 'sleep 2'],
    );
  });

  it('does not scale, roll back or delete what has changed since the user saw it', async () => {
    const kubectl = (line: string) => cluster.kubectlMust(1, line.split(' '));
    await view('Workloads');
    await row(/^shop/).getByRole('link').click();
    await page.getByLabel('Replicas').fill('1');
    await kubectl('scale deployment shop --replicas=2');
    await button('Scale').click();
    await page.getByText('Someone else has scaled shop to 2.').waitFor();
    await kubectl('scale deployment shop --replicas=3');
    await page.getByRole('tab', { name: 'Versions' }).click();
    await button('Roll back to this').first().click();
    await kubectl('set env deployment/shop SEASON=winter');
    await confirm('Roll back');
    await page.getByText('shop has got a newer version since you were asked').waitFor();
    await kubectl('create configmap twice');
    await page.goto(new URL('#/objects/-/v1/configmaps/default/twice', page.url()).href);
    await button('Delete').click();
    await kubectl('delete configmap twice');
    await kubectl('create configmap twice');
    await confirm('Delete');
    await page.getByText('twice was deleted and created again').waitFor();
    await kubectl('delete configmap twice');
  });

  it('leads from a Service to its pods', async () => {
    await view('Services');
    await row(/^shop/).getByRole('link').click();
    await page.getByText('shop.default:80').waitFor();
    await page.getByText('3 of 3 ready').waitFor();
    await page
      .getByRole('link', { name: /^shop-/ })
      .first()
      .waitFor();
    await assertAccessible(page, 'a Service');
  });

  it('shows a Compose project with a link that answers, as `skein ls` does', async () => {
    await project.write({ 'compose.yaml': BLOG });
    await project.must('up');
    await view('Overview');
    await row(/^h2.*Ready.*of/).waitFor();
    await page.getByText('No backup is scheduled.').waitFor();
    const link = row(/^blog.*Running 1\/1/).getByRole('link', { name: /^http:.*:8080$/ });
    const [opened] = await Promise.all([page.context().waitForEvent('page'), link.click()]);
    await opened.getByText('hello').waitFor();
    await opened.close();
    const listed = /^blog +blog +Compose +Running +1\/1 +(\S+)$/m.exec(await cli('ls'));
    assert.equal(listed?.[1], await link.innerText());
    await assertAccessible(page, 'Overview with a project');
    await view('Projects');
    await page.getByRole('link', { name: 'blog', exact: true }).click();
    await row(/^web.*Running.*busybox/).waitFor();
    await assertAccessible(page, 'a project');
    await page.getByRole('tab', { name: 'Log' }).click();
    await page.getByRole('log').getByText('serving').waitFor();
    await page.getByRole('tab', { name: 'Volumes' }).click();
    await row(/^site/).waitFor();
  });

  it('shows the addresses of a Gateway route and of a host port', async () => {
    await cluster.kubectlMust(1, ['apply', '-f', '-'], { input: ROUTED });
    await view('Overview');
    for (const name of ['http://routed.test:8081/', /^http:\/\/[\d.]+:8082$/])
      await row(/^routed/)
        .getByRole('link', { name, exact: true })
        .waitFor();
    await cluster.kubectlMust(1, ['delete', '-f', '-'], { input: ROUTED });
    await row(/^routed/).waitFor({ state: 'detached' });
  });

  it("shows exactly the peer's problems, and never calls an unknown state healthy", async () => {
    await view('Overview');
    await eventually('the lists are the same', 20_000, async () => {
      const { items }: ProblemList = await (await cluster.api(1)).get(PROBLEMS_PATH);
      const shown = await page.getByRole('list', { name: 'Problems' }).getByRole('heading').allInnerTexts();
      assert.deepEqual(
        shown,
        items.map(({ about, summary }) => `${about.name || about.kind} ${summary}`),
      );
      return shown.length > 0;
    });
    await page.route(`**${PROBLEMS_PATH}*`, (route) => route.abort());
    await page.getByText('The list of problems cannot be read').waitFor();
    await page.unrouteAll();
  });

  it('shows who is told of problems, and a receiver that fails', async () => {
    await view('Alerts');
    await page.getByText('Nobody is told of problems.').waitFor();
    // Nothing listens on this port of the lab's hosts.
    const secret = receiverSecret('chat', { type: 'webhook', url: `http://${cluster.lab.address(2)}:9/hook` });
    await (await cluster.api(1)).call('POST', '/api/v1/namespaces/kube-system/secrets', secret);
    await view('Overview');
    await view('Alerts');
    await row(/^chat webhook/).waitFor();
    await button('Send a test').click();
    await row(/^chat webhook fails: .*refused/).waitFor();
    await assertAccessible(page, 'Alerts');
    await cli('alerts', 'remove', 'chat');
  });

  it('shows the usage and copies of a volume, as `skein volume list` does, and then its data in the trash', async () => {
    await eventually(
      'the volume is measured and copied',
      90_000,
      async () => {
        assert.match(await cli('volume', 'list'), /^blog +site +Bound +8\.\d MiB +64 MiB +h\d +h\d \(.+\) +none$/m);
        return true;
      },
      { pollMs: 1_000 },
    );
    await view('Volumes');
    await row(/^site Bound 8\.\d MiB of 64 MiB h\d h\d \(.+\) none blog$/).waitFor();
    await assertAccessible(page, 'Volumes');
    await row(/^site/).getByRole('link').click();
    await page.getByRole('link', { name: /^web-/ }).waitFor();
    await assertAccessible(page, 'a volume');
    await project.must('down', '--volumes');
    await eventually('it is in the trash', 60_000, async () =>
      (await cli('volume', 'trash', 'list')).includes('blog/site'),
    );
    await view('Volumes');
    await page.getByRole('tab', { name: 'Trash' }).click();
    await row(/^blog\/site ClaimDeleted.* in [67]d/).waitFor();
    await assertAccessible(page, 'the trash');
  });

  it('shows the load of nodes, and drains one, until it is uncordoned or its pods are gone', async () => {
    const overrides = JSON.stringify({ spec: { nodeName: 'h3', terminationGracePeriodSeconds: 2 } });
    await cluster.kubectlMust(1, [
      'run',
      'guarded',
      '--image=busybox:1.36',
      '--overrides',
      overrides,
      '--',
      'sleep',
      '999',
    ]);
    await cluster.kubectlMust(1, ['wait', 'pod/guarded', '--for=condition=Ready', '--timeout=50s']);
    await cluster.kubectlMust(1, ['create', 'pdb', 'guarded', '--selector=run=guarded', '--min-available=1']);
    await view('Nodes');
    await row(/^h3.*of/).waitFor();
    await row(/^h3/).getByRole('link').click();
    const says = (tab: Page, text: string | RegExp) =>
      tab.getByRole('region', { name: 'Drain' }).getByText(text).waitFor({ timeout: 60_000 });
    const BUDGET = /eviction of pod default\/guarded \(The disruption budget guarded/;
    const drainByForce = async () => {
      await button('Drain').click();
      await confirm('Drain');
      await says(page, /pod default\/guarded has no controller/);
      await button('Force the drain').click();
      await page.getByRole('dialog').getByText('they are deleted for good: default/guarded').waitFor();
      await confirm('Drain');
    };
    await drainByForce();
    await says(page, BUDGET);
    await assertAccessible(page, 'a drain');
    await page.reload();
    await says(page, BUDGET);

    const { page: other } = await browser.page();
    await other.goto((await cli('ui', '--no-open')).trim());
    await other.getByRole('navigation').getByRole('link', { name: 'Nodes' }).click();
    await other
      .getByRole('row', { name: /^h3.*Draining/ })
      .getByRole('link')
      .click();
    await says(other, BUDGET);
    await other.getByRole('button', { name: 'Cancel the drain' }).click();
    await page.getByRole('main').getByText('Cordoned', { exact: true }).waitFor();
    await other.close();

    await drainByForce();
    await says(page, BUDGET);
    await button('Uncordon').click();
    await button('Cordon').click();
    await button('Uncordon').waitFor();
    await cluster.kubectlMust(1, ['delete', 'pdb', 'guarded']);
    // This waits for the pod to be named again, which shows that the drain before has not evicted it.
    await drainByForce();
    await says(page, 'h3 is drained');
    assert.equal(await cluster.kubectlMust(1, ['get', 'pods', '--field-selector=spec.nodeName=h3', '-o', 'name']), '');
    await assertAccessible(page, 'a node');
    await button('Uncordon').click();
    await button('Cordon').waitFor();
  });

  it('shows what a manifest changes before it is applied', async () => {
    await view('Apply');
    await page.getByLabel('Manifest').fill(`apiVersion: v1
kind: ConfigMap
metadata: { name: shelf, namespace: default }
data: { tea: black }`);
    await button('Show what changes').click();
    await page.getByText('Others have set some of these fields.').waitFor();
    await button('Take them over, and show what changes').click();
    await page.getByLabel('Differences').getByText('+   tea: black').waitFor();
    await assertAccessible(page, 'Apply');
    assert.equal((await (await cluster.api(2)).get(SHELF)).data.tea, 'green', 'nothing was done yet');
    await button('Apply').click();
    await page.getByText('1 object applied').waitFor();
    assert.equal((await (await cluster.api(2)).get(SHELF)).data.tea, 'black');
  });

  it('takes any object back in time', async () => {
    await view('Objects');
    await page.getByLabel('Filter objects').fill('configmap');
    await row(/^ConfigMap/)
      .getByRole('link')
      .click();
    await row(/^shelf/)
      .getByRole('link')
      .click();
    await page.getByRole('tab', { name: 'History' }).click();
    await page.getByLabel('Differences').getByText('tea: black').waitFor();
    await page.getByRole('slider').press('ArrowLeft');
    await page.getByText('change 1 of 2').waitFor();
    await page.getByLabel('Differences').getByText('tea: green').waitFor();
    await assertAccessible(page, 'the past');
    await button('Edit or restore this state').click();
    await button('Show what changes').click();
    await page.getByLabel('Differences').getByText('+   tea: green').waitFor();
    await button('Apply').click();
    // The page says so; what it said before may still be there.
    await page.getByText('1 object applied').last().waitFor();
    await eventually('the state of before is back', 20_000, async () => {
      const { data } = await (await cluster.api(1)).get(SHELF);
      return data.tea === 'green';
    });
  });

  it("keeps a colleague's changes in an object that is being edited, and asks about a field that both have changed", async () => {
    const [api, path] = [await cluster.api(1), '/api/v1/namespaces/default/configmaps'];
    await api.call('POST', path, { metadata: { name: 'prices' }, data: { tea: 'one', milk: 'one', jam: 'one' } });
    await view('Objects');
    await page.getByLabel('Filter objects').fill('configmap');
    for (const name of [/^ConfigMap/, /^prices/]) await row(name).getByRole('link').click();
    await button('Edit').click();
    const text = await page.getByLabel('Manifest').inputValue();
    await api.patch(`${path}/prices`, { data: { milk: 'theirs', jam: 'theirs', honey: 'theirs' } });
    await page.getByLabel('Manifest').fill(text.replace('tea: one', 'tea: mine').replace('jam: one', 'jam: mine'));
    await button('Show what changes').click();
    await page.getByText('.data.jam has changed since you opened it').waitFor();
    await button('Take them over, and show what changes').click();
    await button('Apply').click();
    await button('Apply').waitFor({ state: 'detached' });
    assert.deepEqual((await api.get(`${path}/prices`)).data, {
      tea: 'mine',
      milk: 'theirs',
      jam: 'mine',
      honey: 'theirs',
    });
  });

  it('does not overwrite a change that was made after the preview', async () => {
    const [api, path] = [await cluster.api(1), '/api/v1/namespaces/default/configmaps/prices'];
    const manifest = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'prices', namespace: 'default' } };
    await page.getByLabel('Manifest').fill(JSON.stringify({ ...manifest, data: { salt: 'mine' } }));
    await button('Show what changes').click();
    await button('Apply').waitFor();
    await api.patch(path, { data: { salt: 'theirs' } });
    await button('Apply').click();
    await page.getByText('ConfigMap prices: someone else has changed it').waitFor();
    assert.equal((await api.get(path)).data.salt, 'theirs');
    // Another tab has the same field manager, so the server sees no conflict.
    const pepper = (value: string) => JSON.stringify({ ...manifest, data: { pepper: value } });
    await page.getByLabel('Manifest').fill(pepper('mine'));
    await button('Show what changes').click();
    await button('Apply').waitFor();
    await cluster.kubectlMust(1, ['apply', '--server-side', '--field-manager=skein-dashboard', '-f', '-'], {
      input: pepper('theirs'),
    });
    await button('Apply').click();
    await button('Apply').waitFor({ state: 'detached' });
    assert.equal((await api.get(path)).data.pepper, 'theirs');
  });

  it('shows a user only what they may see, on a phone too', async () => {
    await (await cluster.api(1)).applyYaml(VIEWER);
    const path = '/api/v1/namespaces/default/serviceaccounts/viewer/token';
    const { status } = await (await cluster.api(1)).call('POST', path, { spec: {} });
    const phone = await browser.page({ viewport: { width: 390, height: 800 }, colorScheme: 'dark', isMobile: true });
    await phone.page.goto(new URL('/ui/', page.url()).href);
    await phone.page.getByLabel('Token').fill(status.token as string);
    await phone.page.getByRole('button', { name: 'Sign in' }).click();
    await phone.page.getByText('It needs the ConfigMap settings, which does not exist.').waitFor();
    await phone.page.getByRole('row', { name: /^shop / }).waitFor();
    await assertAccessible(phone.page, 'Overview on a dark phone');
    await phone.page.getByRole('link', { name: 'Pods' }).click();
    await phone.page
      .getByRole('row', { name: /^shop-/ })
      .first()
      .waitFor();
    await assertAccessible(phone.page, 'Pods on a dark phone');
    assert.equal(await phone.page.evaluate('document.documentElement.scrollWidth'), 390, 'nothing sticks out');
    const doors = await phone.page.getByRole('navigation').getByRole('link').allInnerTexts();
    assert.deepEqual(
      doors.filter((one) => /Nodes|Cluster|Alerts|Conflicts|Apply/.test(one)),
      [],
    );
    await phone.page.goto(new URL('/ui/#/workloads/Deployment/default/shop?tab=versions', page.url()).href);
    await phone.page.getByRole('heading', { name: 'Version 3' }).waitFor();
    assert.equal(await phone.page.getByRole('button', { name: /^(Roll back to this|Scale|Restart|Edit)$/ }).count(), 0);
    await phone.page.goto(new URL('/ui/#/cluster', page.url()).href);
    await phone.page.getByText('You may not see or do this.').waitFor();
    await phone.page.context().close();
  });

  it("never shows one user's confirmation to the next", async () => {
    const kubectl = (line: string) => cluster.kubectlMust(1, line.split(' '));
    await kubectl('create serviceaccount leaver');
    await kubectl('create rolebinding leaver --clusterrole=edit --serviceaccount=default:leaver');
    const [leaver, viewer] = await Promise.all(
      ['leaver', 'viewer'].map(async (name) => (await kubectl(`create token ${name}`)).trim()),
    );
    const { page: tab } = await browser.page();
    const signIn = (token?: string) =>
      tab.goto(new URL(`/ui/#token=${token}&/workloads/Deployment/default/shop`, page.url()).href);
    async function ask(): Promise<void> {
      await signIn(leaver);
      await tab.getByRole('button', { name: 'Restart', exact: true }).click();
      await tab.getByRole('dialog').waitFor();
    }
    await ask();
    await signIn(viewer);
    await tab.getByRole('dialog').waitFor({ state: 'detached' });
    await ask();
    await kubectl('delete serviceaccount leaver');
    await tab.getByText('Your link or session has expired').waitFor();
    await tab.getByLabel('Token').fill(viewer ?? '');
    await tab.getByRole('button', { name: 'Sign in' }).click();
    await tab.getByRole('tab', { name: 'Versions' }).waitFor();
    assert.equal(await tab.getByRole('dialog').count(), 0);
    await tab.context().close();
  });

  /** A page of a browser that trusts the certificate of h1, and no other. */
  async function waryPage(): Promise<Page> {
    const socket = connect({ host: cluster.lab.address(1), port: 6443, rejectUnauthorized: false });
    await once(socket, 'secureConnect');
    const key = socket.getPeerX509Certificate()!.publicKey.export({ type: 'spki', format: 'der' });
    socket.destroy();
    wary = await Browser.open(program!, `--ignore-certificate-errors-spki-list=${hash('sha256', key, 'base64')}`);
    const { page: own } = await wary.page({ ignoreHTTPSErrors: false });
    await own.goto((await cli('ui', '--no-open')).trim());
    await own.getByText('through h1').waitFor();
    return own;
  }

  it('goes on through another peer when its own is killed, or offers the others if the browser does not trust them', async () => {
    const untrusting = await waryPage();
    await view('Cluster');
    await row(/^h1.*orders the writes/).waitFor();
    assert.match(await page.title(), /^Cluster · skein-[0-9a-f]{8}$/);
    assert.deepEqual(errors, []);
    await cluster.agent(1).kill();
    const killed = Date.now();
    await page.getByText(/^through h[23]$/).waitFor();
    note(`through another peer after ${Date.now() - killed} ms`);
    await page.getByText('h1 is unreachable').waitFor();
    await row(/^h[23].*orders the writes/).waitFor();
    await assertAccessible(page, 'a cluster that lacks a peer');
    await view('Pods');
    await (await cluster.api(2)).call('DELETE', '/api/v1/namespaces/default/pods/latecomer');
    await row(/^latecomer/).waitFor({ state: 'detached' });
    const silence = untrusting.getByRole('alert').filter({ hasText: 'No peer answers this page' });
    const address = await silence.getByRole('link', { name: 'h2' }).getAttribute('href');
    await wary?.close();
    // As after the user has accepted that certificate.
    const { page: moved } = await browser.page();
    await moved.goto(address ?? '');
    await moved.getByText('through h2').waitFor();
    await moved.context().close();
  });

  it('tells of a split, and shows both values of what a merge overrode', async () => {
    await cluster.agent(1).start();
    await cluster.allReady();
    await view('Cluster');
    await page.getByText('3 peers, together').waitFor();
    const token = (await cluster.kubectlMust(1, ['create', 'token', 'viewer'])).trim();
    const { page: cutOff } = await browser.page();
    // This user is on h1's side. A page that reaches the others moves there after one late answer.
    await cutOff.route(
      ({ hostname }) => hostname !== cluster.lab.address(1),
      (route) => route.abort(),
    );
    await cutOff.goto(`https://${cluster.lab.address(1)}:6443/ui/#token=${token}`);
    await cutOff.getByText('through h1').waitFor();
    await cluster.lab.split('1', '2 3');
    await cutOff.getByRole('alert').getByText('h1 reaches no majority of the peers').waitFor({ timeout: 60_000 });
    await assertAccessible(cutOff, 'a peer without a majority');
    await cutOff.context().close();
    await page.getByText('The cluster is partitioned.').waitFor();
    await (await cluster.api(1)).patch(SHELF, { data: { tea: 'white' } });
    await (await cluster.api(2)).patch(SHELF, { data: { tea: 'oolong' } });
    await cluster.lab.join();
    await page.getByText('The partitions have reconnected and merged').waitFor({ timeout: 30_000 });
    await view('Conflicts');
    await page.getByText('oolong').waitFor();
    await assertAccessible(page, 'Conflicts');
    await (await cluster.api(2)).patch(SHELF, { data: { tea: 'later' } });
    await button('Use this instead').click();
    await page.getByRole('dialog').getByText('later', { exact: true }).waitFor();
    await confirm('Replace it');
    await eventually('the other value is back', 20_000, async () => {
      return (await (await cluster.api(3)).get(SHELF)).data.tea === 'white';
    });
  });

  it("leads a phone from an alert's link to a volume, and fails it over after naming the writes that its copy lacks", async () => {
    await cluster.kubectlMust(1, ['cordon', 'h1']);
    await project.write({ 'compose.yaml': BLOG });
    await project.must('up');
    const writer = async () => /^blog +site +Bound .* h(\d) +h\d \(/m.exec(await cli('volume', 'list'))?.[1];
    const host = Number((await eventually('the volume is copied', 90_000, writer, { pollMs: 1_000 })).value);
    const ntfy = await webhookServer(undefined, cluster.lab.address(1).replace(/\d+$/, '254'));
    const secret = receiverSecret('phone', { type: 'ntfy', url: `${ntfy.url}/topic` });
    await (await cluster.api(1)).call('POST', '/api/v1/namespaces/kube-system/secrets', secret);
    await cli('alerts', 'test').finally(() => ntfy.close());
    await cli('alerts', 'remove', 'phone');
    const test = ntfy.requests.map(({ body }): Json => JSON.parse(body)).find(({ title }) => title.includes('a test'));
    assert.equal(test.click, `https://${cluster.lab.address(1)}:6443/ui/`);
    const { page: own } = await browser.page({
      viewport: { width: 375, height: 700 },
      colorScheme: 'dark',
      isMobile: true,
    });
    await own.goto(test.click);
    await own.getByLabel('Token').fill(decodeURIComponent(/token=(\S+)/.exec(await cli('ui', '--no-open'))?.[1] ?? ''));
    await own.getByRole('button', { name: 'Sign in' }).click();
    await own.getByRole('heading', { name: 'Overview' }).waitFor();
    await cluster.lab.cut(host);
    try {
      const problem = own.getByRole('listitem').filter({ hasText: 'site waits for its data' });
      await problem.getByRole('link', { name: 'Project blog' }).click({ timeout: 90_000 });
      await own.getByText(`node down, on h${host}, copied to h`).waitFor();
      await problem.getByRole('button', { name: 'Fail over' }).click();
      await own.getByRole('dialog').getByText(`That copy lacks what node h${host} wrote`).waitFor();
      await assertAccessible(own, 'a failover');
      await own.getByRole('dialog').getByRole('button', { name: 'Fail over' }).click();
      await eventually('the copy has taken over', 60_000, async () => {
        const { status } = await (await cluster.api(1)).get('/api/v1/namespaces/blog/persistentvolumeclaims/site');
        return status.conditions.some(({ type }: Json) => type === 'skein.dev/FailedOver');
      });
    } finally {
      await cluster.lab.heal(host);
    }
    await cluster.kubectlMust(1, ['uncordon', 'h1']);
    await project.must('down', '--volumes');
  });
});
