/**
 * Takes the dashboard's screenshots in docs/images from a real cluster of three hosts. Needs root, Docker and Chromium.
 *
 *   npx tsx test/e2e/screenshots.ts
 */
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Browser, chromiumProgram } from './harness/browser.js';
import { Cluster } from './harness/cluster.js';
import { must, run } from './harness/command.js';
import { ROOT } from './harness/lab.js';

const CONFIG_MAP = '/api/v1/namespaces/default/configmaps/theme';
const OBJECTS = `
apiVersion: v1
kind: ConfigMap
metadata: { name: theme }
data: { color: green }
---
apiVersion: v1
kind: Pod
metadata: { name: report }
spec:
  containers: [{ name: app, image: 'busybox:1.36', envFrom: [{ configMapRef: { name: settings } }] }]
`;

function shop(theme: string, command = 'exec httpd -f'): string {
  const common = { image: 'busybox:1.36', stop_grace_period: '1s' };
  const web = { ...common, command: ['sh', '-c', command], environment: { THEME: theme }, deploy: { replicas: 2 } };
  const services = {
    web: { ...web, 'x-skein': { host: 'shop.example.com', port: 80 } },
    db: { ...common, command: ['sh', '-c', 'while sleep 1; do date >/data/now; done'], volumes: ['data:/data'] },
    report: { ...common, command: 'true', 'x-skein': { schedule: '0 3 * * *' } },
  };
  return JSON.stringify({ name: 'shop', services, volumes: { data: { 'x-skein': { size: '64m' } } } });
}

const program = chromiumProgram();
if (program === undefined) throw new Error('there is no Chromium (Debian: apt install chromium)');
const cluster = new Cluster();
const browser = await Browser.open(program);
try {
  await cluster.open(3);
  const agent = cluster.agent(1);
  const kubectl = (line: string) => cluster.kubectlMust(1, line.split(' '));
  const directory = join(agent.dataDir, '../shop');
  async function up(text: string): Promise<void> {
    await writeFile(join(directory, 'compose.yaml'), text);
    const {
      program: skein,
      args,
      env,
    } = agent.skein(
      'up',
      '--accept',
      '--rollback',
      '--project-directory',
      directory,
      '--kubeconfig',
      cluster.kubeconfig,
    );
    await run(skein, args, { env: { ...env, DOCKER_HOST: cluster.lab.dockerHost(1) }, timeoutMs: 120_000 });
  }
  await mkdir(directory);
  const request = 'req -x509 -newkey ed25519 -nodes -days 90 -addext subjectAltName=DNS:shop.example.com';
  await must('openssl', [
    ...request.split(' '),
    '-subj',
    '/O=Example CA',
    '-keyout',
    `${directory}/key`,
    '-out',
    `${directory}/cert`,
  ]);
  await kubectl('-n kube-system create configmap skein-cluster --from-literal=name=home');
  // Nothing is ordered from a public CA.
  await kubectl('-n kube-system create configmap skein-acme --from-literal=server=https://127.0.0.1:9/');
  await kubectl('create namespace shop');
  await kubectl(`-n shop create secret tls web-tls --key ${directory}/key --cert ${directory}/cert`);
  // The data is not on the machine that serves the page.
  await kubectl('cordon h1');
  await up(shop('light'));
  await kubectl('uncordon h1');
  await up(shop('dark'));
  await up(shop('dark', 'echo "cannot read /etc/shop.conf"; exit 1'));
  await (await cluster.api(1)).applyYaml(OBJECTS);

  const { program: skein, args, env } = agent.skein('ui', '--no-open', '--data-dir', agent.dataDir);
  const address = (await must(skein, args, { env })).trim();
  const { page } = await browser.page({ viewport: { width: 1200, height: 480 } });
  page.setDefaultTimeout(120_000);
  const open = (name: string) => page.getByRole('navigation').getByRole('link', { name }).click();
  const pathOf = (name: string) => join(ROOT, `docs/images/dashboard-${name}.png`);
  async function shoot(name: string, height: number, ...texts: (string | RegExp)[]): Promise<void> {
    await page.setViewportSize({ width: 1200, height });
    for (const text of texts) await page.getByText(text).first().waitFor();
    await page.screenshot({ path: pathOf(name) });
  }

  await page.goto(address);
  await shoot('overview', 660, /needs the ConfigMap settings/, 'No backup is scheduled', /GiB of/, 'Compose');
  await kubectl('delete pod report');
  await page.getByRole('link', { name: 'shop', exact: true }).click();
  await page.getByRole('tab', { name: 'Versions' }).click();
  await shoot('project', 860, 'failed, taken back', 'valid until', 'copied to');
  await open('Nodes');
  await page
    .getByRole('row', { name: /^h2.*of/ })
    .getByRole('link')
    .click();
  await page.getByRole('tab', { name: 'Hardware' }).click();
  await shoot('node', 600, 'Disks');

  const writer = Number((await kubectl('-n shop get pod db-0 -o jsonpath={.spec.nodeName}')).slice(1));
  const { page: phone } = await browser.page({
    viewport: { width: 375, height: 640 },
    colorScheme: 'dark',
    isMobile: true,
  });
  phone.setDefaultTimeout(120_000);
  await phone.goto(address);
  await open('Overview');
  await cluster.lab.cut(writer);
  await phone.getByRole('button', { name: 'Fail over' }).waitFor();
  await phone.getByRole('link', { name: 'Project shop' }).first().waitFor();
  await phone.screenshot({ path: pathOf('phone') });
  await phone.getByRole('button', { name: 'Fail over' }).click();
  await phone.getByRole('dialog').getByRole('button', { name: 'Fail over' }).click();
  await page.getByRole('row', { name: /^shop Running 3\/3/ }).waitFor();
  await page.getByText('has no current copy').waitFor({ state: 'detached' });
  await shoot('machine-lost', 800, 'failed over');
  await cluster.lab.heal(writer);
  await cluster.allReady();
  await kubectl('delete events --all --all-namespaces');

  await open('Cluster');
  await page.getByText('3 peers, together').waitFor();
  await cluster.lab.split('1 2', '3');
  await (await cluster.api(1)).patch(CONFIG_MAP, { data: { color: 'red' } });
  await (await cluster.api(3)).patch(CONFIG_MAP, { data: { color: 'blue' } });
  await shoot('partition', 680, 'The cluster is partitioned.');
  await cluster.lab.join();
  await page.getByText('3 peers, together').waitFor();
  await open('Conflicts');
  await shoot('conflicts', 560, 'blue');
} finally {
  await browser.close();
  await cluster.close();
  await cluster.forgetLogs();
}
