import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { hostsCommands } from '../../../src/cli/kubelet-token.js';
import { systemCommand } from '../../../src/platform/host/command.js';

describe("the commands that name the peers on a kubelet's machine", () => {
  const LINES = '192.0.2.1 kubernetes # skein\n192.0.2.2 kubernetes # skein\n';
  let etc: string;
  beforeEach(async () => (etc = await mkdtemp(join(tmpdir(), 'skein-etc-'))));
  afterEach(() => rm(etc, { recursive: true }));

  async function run(hosts: string) {
    const template = join(etc, 'cloud/templates/hosts.debian.tmpl');
    await mkdir(join(template, '..'), { recursive: true });
    await Promise.all([writeFile(template, 'template\n'), writeFile(join(etc, 'hosts'), hosts)]);
    const input = hostsCommands(['192.0.2.1', '192.0.2.2']).replaceAll('/etc/', `${etc}/`);
    const { code, stdout, stderr } = await systemCommand.run('sh', ['-e'], { input });
    assert.deepEqual([code, stdout, await readFile(join(etc, 'hosts'), 'utf8')], [0, '', hosts + LINES]);
    return { stderr, template: await readFile(template, 'utf8') };
  }

  it("also change cloud-init's template where it writes the file at every boot, and say so", async () => {
    const { stderr, template } = await run("# Your system has configured 'manage_etc_hosts' as True.\n");
    assert.equal(template, `template\n${LINES}`);
    assert.match(stderr, /cloud-init/);
  });

  it('leave the template alone elsewhere', async () => {
    assert.deepEqual(await run('127.0.0.1 localhost\n'), { stderr: '', template: 'template\n' });
  });
});
