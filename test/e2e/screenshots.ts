/**
 * Takes the dashboard's screenshots in docs/images from a real cluster of three hosts. Needs root, Docker and Chromium.
 *
 *   npx tsx test/e2e/screenshots.ts
 */
import { join } from 'node:path';
import { Browser, chromiumProgram } from './harness/browser.js';
import { Cluster } from './harness/cluster.js';
import { must } from './harness/command.js';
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

const program = chromiumProgram();
if (program === undefined) throw new Error('there is no Chromium (Debian: apt install chromium)');
const cluster = new Cluster();
const browser = await Browser.open(program);
try {
  await cluster.open(3);
  await cluster.applyExample(1, 'web.yaml');
  await (await cluster.api(1)).applyYaml(OBJECTS);
  await cluster.rolledOut(1, 'default', 'web', 120_000);

  const agent = cluster.agent(1);
  const { program: skein, args, env } = agent.skein('ui', '--no-open', '--data-dir', agent.dataDir);
  const { page } = await browser.page({ viewport: { width: 1100, height: 480 } });
  const open = (name: string) => page.getByRole('navigation').getByRole('link', { name }).click();
  const shoot = async (name: string, text: string | RegExp) => {
    await page.getByText(text).first().waitFor();
    await page.screenshot({ path: join(ROOT, `docs/images/dashboard-${name}.png`) });
  };

  await page.goto((await must(skein, args, { env })).trim());
  await shoot('overview', /needs the ConfigMap settings/);
  await open('Nodes');
  await page
    .getByRole('row', { name: /^h2.*of/ })
    .getByRole('link')
    .click();
  await page.getByRole('tab', { name: 'Hardware' }).click();
  await page.setViewportSize({ width: 1100, height: 720 });
  await shoot('node', 'Disks');
  await page.setViewportSize({ width: 1100, height: 480 });

  await open('Cluster');
  await page.getByText('3 peers, together').waitFor();
  await cluster.lab.split('1 2', '3');
  await (await cluster.api(1)).patch(CONFIG_MAP, { data: { color: 'red' } });
  await (await cluster.api(3)).patch(CONFIG_MAP, { data: { color: 'blue' } });
  await shoot('partition', 'The cluster is partitioned.');
  await cluster.lab.join();
  await page.getByText('3 peers, together').waitFor();
  await open('Conflicts');
  await shoot('conflicts', 'blue');
} finally {
  await browser.close();
  await cluster.close();
  await cluster.forgetLogs();
}
