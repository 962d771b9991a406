/** A Compose project is operated from its page in Chromium, on one host with real containers. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { eventually } from '../support/eventually.js';
import { sftpServer, type BackupServer } from '../e2e/harness/backup-servers.js';
import { assertAccessible, Browser, chromiumProgram } from '../e2e/harness/browser.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { useProject } from '../e2e/harness/compose.js';
import { dump } from '../e2e/harness/report.js';
import { eachGoesOn } from '../e2e/harness/steps.js';

const PATIENCE_MS = 120_000;
/** Its offset from UTC is not a whole number of hours. */
const ZONE = 'Asia/Kathmandu';

const blog = (image: string, title: string) => `name: my_blog
services:
  web:
    image: ${image}
    command: sh -c 'echo serving; exec httpd -f -h /site'
    environment: { TITLE: ${title}, DATABASE_URL: 'postgres://blog:<b>sécret@db' }
    ports: ['8080:80']
    volumes: [site:/site]
    stop_grace_period: 1s
volumes: {site: {x-skein: {size: 64m}}}
`;

describe("a project's page", function () {
  this.timeout(2 * PATIENCE_MS);
  const cluster = useCluster(1);
  const project = useProject(cluster);
  eachGoesOn();
  let browser: Browser;
  let server: BackupServer | undefined;
  let page: Page;
  let errors: string[];

  const cli = (...words: string[]) => {
    const { program, args, env } = cluster.agent(1).skein(...words, '--data-dir', cluster.agent(1).dataDir);
    return must(program, args, { env, timeoutMs: PATIENCE_MS });
  };
  const kubectl = (line: string) => cluster.kubectlMust(1, ['-n', 'my-blog', ...line.split(' ')]);
  const podUids = () => kubectl('get pods -o jsonpath={.items[*].metadata.uid}');
  const inWeb = async (script: string, namespace = 'my-blog') => {
    const words = ['-n', namespace, 'exec', 'web-0', '--', 'sh', '-c', `${script}; echo`];
    return (await eventually('the service runs', PATIENCE_MS, () => cluster.kubectlMust(1, words))).value.trim();
  };
  const tab = (name: string) => page.getByRole('tab', { name }).click();
  const button = (name: string) => page.getByRole('main').getByRole('button', { name, exact: true }).first();
  const confirm = (name: string) => page.getByRole('dialog').getByRole('button', { name, exact: true }).click();
  const output = () => page.getByRole('region', { name: 'Command' });
  async function run(name: string): Promise<void> {
    await button(name).click();
    await confirm(name);
    await output().getByText('done', { exact: true }).waitFor();
  }

  before(async () => {
    await project.write({ 'compose.yaml': blog('busybox:skein', 'first') });
    await project.must('up');
    browser = await Browser.open(chromiumProgram() ?? assert.fail('this test needs Chromium'));
    ({ page, errors } = await browser.page({ timezoneId: ZONE, locale: 'en-GB' }));
    page.setDefaultTimeout(PATIENCE_MS);
    await page.goto((await cli('ui', '--no-open')).trim());
    await page.getByRole('link', { name: 'my_blog', exact: true }).click();
  });
  afterEach('show the page of a failure', async function () {
    if (this.currentTest?.state === 'failed') dump([await page.locator('body').innerText(), ...errors].join('\n'));
  });
  after(async () => {
    await browser?.close();
    await server?.stop();
  });

  it('restarts, stops and starts it, each only after a confirmation', async () => {
    const before = await podUids();
    await button('Stop').click();
    await confirm('Cancel');
    assert.equal(await podUids(), before);
    await run('Restart');
    assert.notEqual(await podUids(), before);
    await run('Stop');
    assert.equal(await podUids(), '');
    await assertAccessible(page, 'a stopped project');
    await run('Start');
    assert.equal(await inWeb('echo $TITLE'), 'first');
  });

  it('shows the plan of a rollback or its refusal, and the versions in local time', async () => {
    await button('Roll back').click();
    await output().getByText('no earlier version of the project my_blog').waitFor();
    await project.write({ 'compose.yaml': blog('busybox:1.36', 'second') });
    await project.must('up');
    await tab('Versions');
    const deployed = page.getByRole('listitem').filter({ hasText: 'deployed' });
    await deployed.getByRole('definition').getByText('busybox:1.36').waitFor();
    await deployed.getByText('~ variable TITLE').waitFor();
    const time = deployed.locator('time').first();
    const instant = new Date((await time.getAttribute('datetime')) ?? '');
    assert.equal(await time.innerText(), instant.toLocaleString('en-GB', { timeZone: ZONE }));
    await button('Roll back').click();
    await page.getByRole('dialog').getByText('~ variable TITLE').waitFor();
    await assertAccessible(page, 'the plan of a rollback');
    await confirm('Roll back');
    await deployed.getByRole('definition').getByText('busybox:skein').waitFor();
    assert.equal(await inWeb('echo $TITLE'), 'first');
    await assertAccessible(page, 'the versions of a project');
    await button('Close').click();
  });

  it('shows points between the versions, and returns to one with or without its version', async () => {
    await inWeb('echo before >/site/note');
    await project.must('up');
    await inWeb('echo after >/site/note');
    await page.reload();
    await tab('Versions');
    const entries = page.getByRole('list', { name: 'Versions' }).getByRole('listitem');
    await entries.nth(1).getByText('Point of site, before an update').waitFor();
    assert.match(await entries.first().innerText(), /deployed/);
    await button('Roll back with data').click();
    await page.getByRole('dialog').getByText('this discards the writes of the last').waitFor();
    await confirm('Roll back with data');
    await output().getByText('done', { exact: true }).waitFor();
    assert.equal(await inWeb('echo $TITLE; cat /site/note'), 'first\nbefore');
    await button('Close').click();
    await entries.filter({ hasText: 'before a rewind' }).getByRole('button').click();
    await confirm('Rewind');
    await output().getByText('done', { exact: true }).waitFor();
    assert.equal(await inWeb('echo $TITLE; cat /site/note'), 'first\nafter');
    await assertAccessible(page, 'the points of a project');
    await button('Close').click();
  });

  it('refuses the same confirmation in a second tab, and one whose point has gone', async () => {
    const { page: second } = await browser.page();
    await second.goto(`${(await cli('ui', '--no-open')).trim()}&/projects/my-blog/my-blog?tab=versions`);
    for (const one of [page, second]) {
      await one.getByRole('button', { name: 'Rewind the data' }).first().click();
      await one.getByRole('dialog').waitFor();
    }
    await confirm('Rewind');
    await output().getByText('done', { exact: true }).waitFor();
    await inWeb('echo kept >/site/note');
    await second.getByRole('dialog').getByRole('button', { name: 'Rewind' }).click();
    await second.getByText('the project has changed since this was confirmed').waitFor();
    await second.context().close();
    await cli('volume', 'points', '-p', 'my_blog', '--take');
    await page.getByRole('listitem').filter({ hasText: 'taken by hand' }).getByRole('button').click();
    await page.getByRole('dialog').waitFor();
    await inWeb('echo later >>/site/note');
    await cli('volume', 'points', '-p', 'my_blog', '--drop', '--yes');
    await cli('volume', 'points', '-p', 'my_blog', '--take');
    await confirm('Rewind');
    await output()
      .getByText(/the point .* is gone/)
      .waitFor();
    assert.equal(await inWeb('cat /site/note'), 'kept\nlater');
    await button('Close').click();
  });

  it('asks again if kubectl has changed the plan of a rollback', async () => {
    await project.write({ 'compose.yaml': blog('busybox:skein', 'third') });
    await project.must('up');
    await button('Roll back').click();
    await page.getByRole('dialog').waitFor();
    await kubectl('delete service web-published');
    await confirm('Roll back');
    await page.getByRole('dialog').getByText('The project has changed since you were asked.').waitFor();
    await confirm('Roll back');
    await output().getByText('done', { exact: true }).waitFor();
    await run('Roll back');
    assert.equal(await inWeb('echo $TITLE'), 'first');
    await button('Close').click();
  });

  it('hides each variable until it is asked for', async () => {
    await tab('Variables');
    await button('Show TITLE').click();
    await page.getByText('first', { exact: true }).waitFor();
    assert.doesNotMatch(await page.content(), /sécret/);
    await assertAccessible(page, 'the variables of a project');
    await button('Show DATABASE_URL').click();
    await page.getByText('postgres://blog:<b>sécret@db').waitFor();
  });

  it('offers a viewer the versions, but no command, variable or backup', async () => {
    await kubectl('create serviceaccount viewer');
    await kubectl('create rolebinding viewer --clusterrole=view --serviceaccount=my-blog:viewer');
    const token = (await kubectl('create token viewer')).trim();
    const { page: viewer } = await browser.page();
    await viewer.goto(new URL(`/ui/#token=${token}&/projects/my-blog/my-blog`, page.url()).href);
    await viewer.getByRole('tab', { name: 'Versions' }).click();
    await viewer.getByText('Returns to version').first().waitFor();
    await viewer.getByText('on h1, no copy, no backup').waitFor();
    assert.equal(await viewer.getByRole('tab', { name: /Variables|Backups/ }).count(), 0);
    assert.equal(await viewer.getByRole('button', { name: /Restart|Stop|Roll back|Rewind/ }).count(), 0);
    await viewer.context().close();
  });

  it('shows a failed deployment at once, and the log of a stopped project, in any namespace', async () => {
    await tab('Versions');
    await page.getByLabel('Namespace').selectOption('default');
    const broken = {
      name: 'my_blog',
      services: { web: { image: 'busybox:skein', command: ['sh', '-c', 'seq 600; exit 3'], restart: 'on-failure:1' } },
    };
    await project.write({ 'compose.yaml': JSON.stringify(broken) });
    assert.equal((await project.skein('up', '--rollback', '--accept')).code, 1);
    await page.getByRole('status').getByText('has failed').waitFor();
    await page.getByText('failed, taken back').waitFor();
    await button('See why').click();
    await page.getByLabel('Progress').getByText('it exited with 3').waitFor();
    await page.getByLabel('Namespace').selectOption('');
    await run('Stop');
    await tab('Log');
    await page.getByRole('log').getByText('600', { exact: true }).first().waitFor();
    await page.getByLabel('Filter lines').fill('42');
    await button('Search the whole log').click();
    await page.getByText('The whole log was searched.').waitFor();
    await page.getByRole('log').getByText('42', { exact: true }).first().waitFor({ state: 'attached' });
    await page.getByLabel('Filter lines').fill('');
    await button('Load earlier lines').click();
    await page.getByRole('log').getByText('1', { exact: true }).first().waitFor({ state: 'attached' });
    await assertAccessible(page, 'the log of a stopped project');
    await run('Start');
  });

  it('lists all projects of a grant, on a phone in dark mode, and says why a link has stopped working', async () => {
    await project.write({ 'compose.yaml': blog('busybox:skein', 'fourth') });
    await project.must('up');
    const file = join(project.directory, 'dev.yaml');
    await cli('access', 'grant', 'dev', '-p', 'my_blog', '-p', 'another', '-o', file);
    const token = /token: (\S+)/.exec(await readFile(file, 'utf8'))?.[1];
    const { page: phone } = await browser.page({ viewport: { width: 375, height: 700 }, colorScheme: 'dark' });
    await phone.goto(new URL(`/ui/#token=${token}&/projects`, page.url()).href);
    await phone.getByRole('link', { name: 'my_blog', exact: true }).click();
    assert.deepEqual(await phone.getByLabel('Namespace').getByRole('option').allInnerTexts(), [
      'All',
      'another',
      'my-blog',
    ]);
    // The grant has taken the port from localhost, which is no edit of the project.
    await phone.getByRole('button', { name: 'Roll back', exact: true }).click();
    await phone.getByRole('dialog').getByText('~ variable TITLE').waitFor();
    await phone.getByRole('dialog').getByRole('button', { name: 'Cancel' }).click();
    for (const name of ['Pods', 'Versions', 'Log']) {
      await phone.getByRole('tab', { name }).click();
      await phone.getByRole('tabpanel').getByText(/web/).first().waitFor();
      await assertAccessible(phone, `${name} on a phone`);
      assert.equal(await phone.evaluate('document.documentElement.scrollWidth'), 375, name);
    }
    await cli('access', 'revoke', 'dev');
    await phone.getByText('Your link or session has expired').waitFor();
    await phone.context().close();
  });

  it('backs it up, restores a copy, and replaces its data', async () => {
    await tab('Backups');
    await page.getByText('No backup is scheduled.').waitFor();
    const [, address] = /src (\S+)/.exec(await must('ip', ['route', 'get', cluster.lab.address(1)])) ?? [];
    server = await sftpServer(join(project.directory, 'server'), address);
    await cli('backup', 'schedule', '--to', server.place.url, ...server.flags, '--trial-cron', 'never');
    await inWeb('echo saved >/site/post');
    await button('Back up now').click();
    await page.getByRole('list', { name: 'Backups of default' }).getByRole('listitem').nth(1).waitFor();
    await inWeb('echo spoiled >/site/post');
    const finished = page.getByRole('region', { name: /^Restore / }).getByText('done', { exact: true });
    await button('Restore a copy').click();
    await confirm('Restore a copy');
    await finished.waitFor();
    assert.deepEqual(
      [await inWeb('cat /site/post', 'my-blog-copy'), await inWeb('cat /site/post')],
      ['saved', 'spoiled'],
    );
    await button('Replace the data').click();
    await page.getByRole('dialog').waitFor();
    await assertAccessible(page, 'the question before a restore');
    await confirm('Replace the data');
    await finished.nth(1).waitFor();
    assert.equal(await inWeb('cat /site/post'), 'saved');
    await assertAccessible(page, 'the backups of a project');
    await page.setViewportSize({ width: 390, height: 800 });
    await assertAccessible(page, 'the backups of a project on a phone');
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 390, 'nothing sticks out');
    assert.deepEqual(errors, []);
  });

  it('shows the certificate of a host name, and the progress of an operation that began elsewhere', async () => {
    const [key, certificate] = ['key.pem', 'certificate.pem'].map((name) => join(project.directory, name));
    const request = 'req -x509 -newkey ed25519 -nodes -days 60 -subj /O=Example -addext subjectAltName=DNS:blog.test';
    await must('openssl', [...request.split(' '), '-keyout', key!, '-out', certificate!]);
    // Nothing is ordered from a public CA, whatever happens.
    await cluster.kubectlMust(
      1,
      '-n kube-system create configmap skein-acme --from-literal=server=https://127.0.0.1:9/'.split(' '),
    );
    await kubectl(`create secret tls web-tls --key ${key} --cert ${certificate}`);
    const gated = `    x-skein: { host: blog.test, port: 80 }
    healthcheck: { test: 'test -e /site/open', interval: 1s, retries: 200 }
    ports:`;
    await project.write({ 'compose.yaml': blog('busybox:skein', 'gated').replace('    ports:', gated) });
    await button('Close').click();
    const deployment = project.must('up', '--accept');
    await page.getByLabel('Progress').getByText('web: 0/1 ready').waitFor();
    await button('End it').waitFor();
    await eventually(
      'the check may pass',
      PATIENCE_MS,
      async () => (await inWeb('[ $TITLE = gated ] && touch /site/open; echo $TITLE')) === 'gated',
    );
    await deployment;
    await page.getByText(/valid until .*, issued by Example/).waitFor();
    await assertAccessible(page, 'a project with a certificate');
  });
});

describe("a project's deployer with a phone", function () {
  this.timeout(2 * PATIENCE_MS);
  const cluster = useCluster(3);
  const project = useProject(cluster);
  let browser: Browser | undefined;
  after(() => browser?.close());

  it('fails a volume over, after the page has named the writes that its copy lacks', async () => {
    const cli = (...words: string[]) => {
      const { program, args, env } = cluster.agent(1).skein(...words, '--data-dir', cluster.agent(1).dataDir);
      return must(program, args, { env });
    };
    await cluster.kubectlMust(1, ['cordon', 'h1']);
    await project.write({ 'compose.yaml': blog('busybox:skein', 'first') });
    await project.must('up');
    const file = join(project.directory, 'dev.yaml');
    await cli('access', 'grant', 'dev', '-p', 'my_blog', '-o', file);
    const token = /token: (\S+)/.exec(await readFile(file, 'utf8'))?.[1];
    const writer = async () => /^my-blog +site +Bound .* h(\d) +h\d \(/m.exec(await cli('volume', 'list'))?.[1];
    const host = Number((await eventually('the volume is copied', PATIENCE_MS, writer, { pollMs: 1_000 })).value);
    browser = await Browser.open(chromiumProgram() ?? assert.fail('this test needs Chromium'));
    const { page, errors } = await browser.page({ viewport: { width: 375, height: 700 }, colorScheme: 'dark' });
    await page.goto(`https://${cluster.lab.address(1)}:6443/ui/#token=${token}`);
    await cluster.lab.cut(host);
    const problem = page.getByRole('listitem').filter({ hasText: 'site waits for its data' });
    await problem.getByRole('button', { name: 'Fail over' }).click({ timeout: PATIENCE_MS });
    await page
      .getByRole('dialog')
      .getByText(new RegExp(`^my-blog/site: .*h${host}`))
      .waitFor();
    await assertAccessible(page, "a deployer's failover");
    await page.getByRole('dialog').getByRole('button', { name: 'Fail over' }).click();
    await page.getByRole('heading', { name: 'site failed over' }).waitFor({ timeout: PATIENCE_MS });
    await page.getByRole('row', { name: /^my_blog Running 1\/1/ }).waitFor({ timeout: PATIENCE_MS });
    assert.deepEqual(errors, []);
  });
});
