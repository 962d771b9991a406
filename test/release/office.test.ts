/** A week of a small office without kubectl, on a peer and a worker, by a user who may deploy only one project. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { ProblemList } from '../../src/api/problems/problem.js';
import type { UsageReport } from '../../src/api/skein/usage.js';
import { assertAccessible, Browser, chromiumProgram } from '../e2e/harness/browser.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { run } from '../e2e/harness/command.js';
import { useProject } from '../e2e/harness/compose.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';
import { note } from '../e2e/harness/report.js';
import { eventually } from '../support/eventually.js';

const REGISTRY = '127.0.0.1:5000';
/** The password is `secret`. */
const USERS = 'ann:$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW\n';

const SERVER = `#!/bin/sh
mkdir -p /www/cgi-bin /admin && cp /version /www/index.html && echo admin >/admin/index.html
printf '#!/bin/sh\\nsleep 70; echo Content-Type: text/plain; echo; echo report' >/www/cgi-bin/report
printf '#!/bin/sh\\necho Content-Type: text/event-stream; echo; echo one; sleep 70; echo two' >/www/cgi-bin/events
chmod +x /www/cgi-bin/*; echo started; httpd -p 9000 -h /admin; exec httpd -f -h /www
`;

const compose = (update = '') => `
name: shop
services:
  web:
    image: ${REGISTRY}/shop:1
    command: sh /server
    restart: always
    stop_grace_period: 0s
    expose: [80, 9000]
    environment: { GREETING: hello }
    volumes: ['data:/data', './server:/server:ro']
    healthcheck: { test: 'grep -qv broken /version', interval: 1s, retries: 2 }
    deploy: { placement: { constraints: [node.hostname==h1] } }
    x-skein:
      port: 80
      tls: false
      update: '${update}'
      host:
        - shop.example.com
        - { name: admin.example.com, port: 9000, auth: admins }
        - { name: office.example.com, allow: [192.0.2.0/24] }
        - { name: quick.example.com, timeout: 2s }
        - { name: www.example.com, redirect: shop.example.com }
        - { name: secure.example.com, tls: true }
  report:
    extends: web
    command: sh -c 'echo $$GREETING $$(wget -qO- web) | tee -a /data/reports; sleep 2; exit $$(cat /data/code || echo 0)'
    deploy: !reset null
    volumes: ['archive:/archive']
    x-skein: { schedule: '0 3 * * *', timezone: Europe/Berlin }
  app:
    image: ${REGISTRY}/app:1
    command: sh -c 'while :; do dd if=/dev/zero of=/dev/null bs=1M count=300 2>/dev/null; sleep 0.2; done'
    restart: always
    stop_grace_period: 0s
    deploy: { placement: { constraints: [node.hostname==h2] } }
    labels:
      ofelia.enabled: 'true'
      ofelia.job-exec.tick.schedule: '0 * * * * *'
      ofelia.job-exec.tick.command: sh -c 'echo tick of $$(id -u)'
      ofelia.job-exec.tick.user: '1000'
    x-skein:
      jobs:
        check: { schedule: '@daily', command: [sh, -c, 'echo checked >&2; test -e /tmp/good'] }
volumes: { data: {}, archive: {} }
secrets: { admins: { file: ./admins } }
`;

describe('a week of a small office', function () {
  this.timeout(240_000);
  const cluster = useCluster(2, { agents: false });
  const project = useProject(cluster);
  const registries: ChildProcess[] = [];
  const beside = (name: string) => join(cluster.lab.dataDir(1), '..', `office-${name}`);

  async function as(kubeconfig: string, words: readonly string[], input?: string) {
    const line = commandLine(MAIN, ...words);
    const { program, args, env } = cluster.lab.commandOn(1, line);
    const options = { env: { ...env, KUBECONFIG: kubeconfig }, cwd: project.directory, timeoutMs: 200_000 };
    const { code, stdout, stderr } = await run(program, args, { ...options, ...(input && { input }) });
    if (process.env['SKEIN_E2E_LOGS']) note(`$ skein ${words.join(' ')}\n${stdout.slice(0, 2_000)}${stderr}`);
    return { code, stdout, output: stdout + stderr };
  }
  const user = (...words: string[]) => as(beside('dev.yaml'), words);
  async function must(kubeconfig: string, words: string[]): Promise<string> {
    const { code, output } = await as(kubeconfig, words);
    assert.equal(code, 0, output);
    return output;
  }
  const skein = (...words: string[]) => must(beside('dev.yaml'), words);
  const admin = (...words: string[]) => must(cluster.kubeconfig, words);
  const login = (kubeconfig: string, password: string, ...flags: string[]) =>
    as(kubeconfig, ['registry', 'login', REGISTRY, '-u', 'ann', '--password-stdin', ...flags], password);
  async function problems(rule: string) {
    const { items } = (await (await cluster.api(1)).get('/skein/v1/problems')) as ProblemList;
    return items.filter((one) => one.rule === rule);
  }
  const until = (what: string, holds: () => Promise<boolean>, ms = 90_000) =>
    eventually(what, ms, async () => (await holds()) || undefined);
  async function curl(host: string, path: string, ...flags: string[]): Promise<string> {
    const url = `http://${cluster.lab.address(1)}${path}`;
    const args = ['-s', '--noproxy', '*', '-H', `Host: ${host}`, '-w', '%{http_code} %{redirect_url}', ...flags, url];
    return (await run('curl', args, { timeoutMs: 100_000 })).stdout.trim();
  }

  async function publish(name: string, version: string, ...changes: string[]): Promise<void> {
    const docker = (...args: string[]) => cluster.lab.docker(1, '--config', beside('docker'), ...args);
    const tag = `${REGISTRY}/${name}:1`;
    await docker(
      'run',
      '--name',
      'draft',
      '--network',
      'none',
      'busybox:skein',
      'sh',
      '-c',
      `echo ${version} >/version`,
    );
    await docker('commit', ...changes, 'draft', tag);
    await docker('rm', 'draft');
    await docker('login', '-u', 'ann', '-p', 'secret', REGISTRY);
    await docker('push', tag);
    await docker('rmi', tag);
  }

  before(async () => {
    await cluster.agent(1).start();
    await cluster.ready(1);
    await cluster.agent(2).start('--join', await cluster.agent(1).createToken('--worker'));
    await project.write({ 'compose.yaml': compose(), admins: USERS, server: SERVER });
    const settings = {
      version: 0.1,
      storage: { filesystem: { rootdirectory: join(project.directory, 'registry') } },
      http: { addr: REGISTRY },
      auth: { htpasswd: { realm: 'office', path: join(project.directory, 'admins') } },
    };
    await writeFile(beside('registry.json'), JSON.stringify(settings));
    for (const host of [1, 2]) {
      const { program, args, env } = cluster.lab.commandOn(host, ['docker-registry', 'serve', beside('registry.json')]);
      registries.push(spawn(program, args, { env: { ...process.env, ...env }, stdio: 'ignore' }));
    }
    // Nothing listens there, so no order leaves the lab.
    await cluster.kubectlMust(1, [
      '-n',
      'kube-system',
      'create',
      'configmap',
      'skein-acme',
      '--from-literal=server=https://127.0.0.1:1/dir',
    ]);
    await admin('access', 'grant', 'dev', '-p', 'shop', '-o', beside('dev.yaml'));
    for (const name of ['shop', 'app']) await publish(name, `${name}-1`);
    await cluster.kubectlMust(1, ['wait', '--for=condition=Ready', 'node/h2', '--timeout=60s']);
  });
  after(() => registries.forEach((one) => one.kill()));

  it("names the login when a pull is refused, and pulls with the cluster's, which the user cannot read", async () => {
    assert.match((await user('up')).output, /skein registry login 127\.0\.0\.1:5000 -n shop/);
    assert.match((await login(cluster.kubeconfig, 'wrong')).output, /refuses this login/);
    assert.match((await login(beside('dev.yaml'), 'secret')).output, /only an administrator/);
    assert.equal((await login(cluster.kubeconfig, 'secret')).code, 0);
    assert.match(await skein('up'), /has no certificate for secure\.example\.com\n.*ECONNREFUSED/);
    assert.match(await skein('registry', 'list', '-p', 'shop'), /No logins/);
    assert.match(await skein('up'), /No changes/);
  });

  it("builds on a private image with the project's own login, and names that when it lacks one", async () => {
    await project.write({
      'site/compose.yaml': 'services: {site: {build: ., command: sleep 999, stop_grace_period: 0s}}',
      'site/Dockerfile': `FROM ${REGISTRY}/base:1\nRUN cp /version /built\n`,
    });
    await publish('base', 'base-1');
    const site = ['--project-directory', 'site'];
    await admin('registry', 'logout', REGISTRY);
    const refused = await as(cluster.kubeconfig, ['up', ...site, '--build-on', 'h2', '--build-memory', '256Mi']);
    assert.match(refused.output, /skein registry login 127\.0\.0\.1:5000 -n site/);
    assert.equal((await login(cluster.kubeconfig, 'secret', '-p', 'site')).code, 0);
    await admin('up', ...site, '--build-on', 'h2', '--build-memory', '256Mi');
    assert.equal(await admin('exec', ...site, 'site', 'cat', '/built'), 'base-1\n');
    await admin('down', ...site);
    assert.equal((await login(cluster.kubeconfig, 'secret')).code, 0);
  });

  let slow: Promise<string[]>;
  it('gives each host name its options, also after down and up', async () => {
    await skein('down');
    await skein('up');
    await until('the site answers', async () => (await curl('shop.example.com', '/')) === 'shop-1\n200');
    slow = Promise.all(['report', 'events'].map((name) => curl('shop.example.com', `/cgi-bin/${name}`)));
    assert.match(await curl('admin.example.com', '/'), /401$/);
    assert.equal(await curl('admin.example.com', '/', '-u', 'ann:secret'), 'admin\n200');
    assert.match(await curl('office.example.com', '/'), /403$/);
    assert.match(await curl('quick.example.com', '/cgi-bin/report'), /504$/);
    assert.equal(await curl('www.example.com', '/a?b=c'), '308 http://shop.example.com/a?b=c');
  });

  it("runs a job with its service's variables, network and volume, one run at a time", async () => {
    const runs = await Promise.all([skein('run', 'report'), skein('-p', 'shop', 'run', 'report')]);
    for (const output of runs) assert.match(output, /^hello shop-1$/m);
    const { items } = await (
      await cluster.api(1)
    ).get('/apis/batch/v1/namespaces/shop/jobs?labelSelector=compose.skein.dev/service=report');
    const [first, second] = (items as { status: Record<string, string> }[])
      .map(({ status }) => status)
      .toSorted((a, b) => a['startTime']!.localeCompare(b['startTime']!));
    assert.ok(first!['completionTime']! <= second!['startTime']!);
    assert.equal(await skein('exec', 'web', 'cat', '/data/reports'), 'hello shop-1\n'.repeat(2));
    assert.match(await skein('ps'), /^report +0 3 \* \* \* Europe\/Berlin +succeeded .* ago, after .* \d{4}-.*, in /m);
  });

  it('reports a failed run until one succeeds', async () => {
    await skein('exec', 'web', 'sh', '-c', 'echo 3 >/data/code');
    assert.deepEqual([(await user('run', 'report')).code, (await user('run', 'app/check')).code], [3, 1]);
    await until('both are problems', async () => (await problems('ScheduledRunFailed')).length === 2);
    await admin('status');
    await skein('exec', 'app', 'touch', '/tmp/good');
    assert.equal(await skein('run', 'app/check'), 'checked\n');
    await until('one has ended', async () => (await problems('ScheduledRunFailed')).length === 1);
  });

  it("runs Ofelia's command inside a service, and shows logs between two times", async () => {
    await until('it has run', async () =>
      /app-tick +\| tick of 1000/.test(await skein('logs', 'app', '--since', 'yesterday')),
    );
    const lines = (await skein('logs', '-t', '--no-log-prefix', 'report'))
      .split('\n')
      .filter((line) => line.includes('hello'));
    const end = new Date(Date.parse(lines[1]!.split(' ')[0]!) + 1).toISOString();
    assert.equal(await skein('logs', '-t', '--no-log-prefix', '--until', end, '-n', '1', 'report'), `${lines[1]}\n`);
    assert.match(await skein('logs', '--index', '1', '--since', '1d', 'web'), /^(web-0 +\| started\n){2}$/);
  });

  it('serves a slow report and a quiet event stream', async () => {
    assert.deepEqual(await slow, ['report\n200', 'one\ntwo\n200']);
  });

  it('shows what services have used, also after the agent has restarted', async () => {
    const series = async (name: string) =>
      (JSON.parse(await skein('top', '-o', 'json')) as UsageReport).series.find((one) => one.name === name);
    const requests = async () => (await series('web'))?.requests.reduce((a, b) => (a ?? 0) + (b ?? 0)) ?? 0;
    const before = await requests();
    for (let count = 0; count < 20; count++) await curl('shop.example.com', '/');
    await until('the requests are counted', async () => (await requests()) === before + 20);
    assert.ok((await series('app'))!.now!.memory > 0 && (await series('app'))!.cpu.some(Boolean));
    assert.equal((await series('data'))?.kind, 'volume');
    assert.match(await skein('top'), /^shop +web +[\d.]+% /m);
    await skein('top', 'web', 'data');
    await cluster.agent(1).stop();
    await cluster.agent(1).start();
    await cluster.ready(1);
    await until('they are still known', async () => (await requests()) === before + 20);
  });

  it('tells of a tag that has moved, in a list, as a problem and in the dashboard', async () => {
    assert.match(await skein('outdated'), /No tag has moved \(3 services checked\)/);
    await publish('shop', 'shop-2');
    assert.match(await admin('outdated'), /^shop +report .*\nshop +web +127\.0\.0\.1:5000\/shop:1 /m);
    await admin('outdated', '--alerts', 'on');
    await until('they are problems', async () => (await problems('ImageOutdated')).length === 2);
    const browser = await Browser.open(chromiumProgram()!);
    try {
      const { page, errors } = await browser.page();
      await page.goto(/https:\S+/.exec(await admin('ui', '--no-open'))![0]);
      await page.getByRole('navigation').getByRole('link', { name: 'Projects' }).click();
      await page.getByRole('row', { name: /shop/ }).first().getByText('shop', { exact: true }).first().click();
      for (const [tab, text] of [
        ['Jobs', 'tick of 1000'],
        ['Usage', 'All volumes'],
        ['Images', 'outdated'],
      ] as const) {
        await page.getByRole('tab', { name: tab }).click();
        await page.getByRole('tabpanel').getByText(text).first().waitFor();
        if (tab === 'Usage') await page.locator('canvas').nth(3).waitFor();
        await assertAccessible(page, `project-${tab}`);
      }
      assert.deepEqual(errors, []);
    } finally {
      await browser.close();
    }
  });

  it('updates a project without its files, as up would', async () => {
    assert.match(await skein('update', '-p', 'shop'), /Took the point[^]*is updated/);
    await until('the site is new', async () => (await curl('shop.example.com', '/')) === 'shop-2\n200');
    await until('no tag is outdated', async () => (await problems('ImageOutdated')).length === 0);
    assert.match(await skein('up'), /No changes/);
    await publish('app', 'app-2', '--change', 'VOLUME /cache');
    assert.match((await user('update', 'app')).output, /another VOLUME, which needs the project's files/);
  });

  it("updates on a schedule with the user's rights, and stops jobs with the project", async () => {
    await admin('outdated', '--alerts', 'off');
    await project.write({ 'compose.yaml': compose('* * * * *') });
    await skein('up');
    await publish('shop', 'shop-3');
    await until('the site is new', async () => (await curl('shop.example.com', '/')) === 'shop-3\n200');
    await skein('stop');
    assert.match(await skein('ps'), /^report .* stopped$/m);
    assert.doesNotMatch(await skein('history'), /system:skein:projects/);
    await skein('start');
    await skein('rollback');
    await skein('down');
    assert.doesNotMatch(
      await cluster.kubectlMust(1, ['-n', 'shop', 'get', 'cronjobs,jobs,pods', '-o', 'name']),
      /batch/,
    );
  });
});
