/** The npm package with Node.js for Windows, under Wine, against a real agent. `scripts/release-check laptop` prepares both. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { run } from '../e2e/harness/command.js';
import { ADDRESS, localAgents, startTogether, type LocalAgent } from '../e2e/harness/local-agent.js';
import { MAIN } from '../e2e/harness/program.js';

const onDriveZ = (path = '') => `Z:${path.replaceAll('/', '\\')}`;
const COMPOSE = `services:
  web:
    image: busybox
    command: [sh, -c, 'echo "color $$COLOR"; exec sleep 600']
    env_file: .\\web.env
    stop_grace_period: 1s
`;

describe('the client on Windows', function () {
  this.timeout(300_000);
  let folder: string;
  let agents: LocalAgent[] = [];
  const inDriveC = (...parts: string[]) => join(folder, 'wine/drive_c', ...parts);
  const wine = (program: string, ...args: string[]) =>
    run(program, args, {
      env: { WINEPREFIX: join(folder, 'wine'), WINEDLLOVERRIDES: 'mscoree,mshtml=', WINEDEBUG: '-all' },
      timeoutMs: 240_000,
    });

  /** Node.js for Windows cannot use the pipes of Linux, so a batch file gives it files. */
  async function skein(words: string) {
    const program = `${onDriveZ(process.env['SKEIN_WINDOWS_NODE'])} ${onDriveZ(process.env['SKEIN_PACKAGE'])}\\bundle\\cli\\main.js`;
    const lines = ['cd /d C:\\shop', 'set USERPROFILE=C:\\me', `${program} ${words} <NUL >C:\\out 2>C:\\err`];
    await writeFile(inDriveC('run.bat'), [...lines, 'exit %ERRORLEVEL%', ''].join('\r\n'));
    const { code } = await wine('wine', 'cmd', '/c', 'C:\\run.bat');
    return { code, text: (await readFile(inDriveC('out'), 'utf8')) + (await readFile(inDriveC('err'), 'utf8')) };
  }
  async function succeeds(words: string): Promise<string> {
    const { code, text } = await skein(words);
    assert.equal(code, 0, text);
    return text;
  }

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-windows-'));
    agents = await localAgents(1, folder);
    await startTogether(MAIN, agents, ['--runtime', 'process']);
    assert.equal((await wine('wine', 'winecfg', '-v', 'win10')).code, 0);
    for (const path of ['shop/site', 'me/.kube']) await mkdir(inDriveC(path), { recursive: true });
    const [agent] = agents as [LocalAgent];
    const server = `https://${ADDRESS}:${agent.ports[0]}`;
    const files = {
      'me/.kube/config': await agent.skein(MAIN, 'kubeconfig', '--name', 'home', '--server', server),
      'shop/compose.yaml': COMPOSE.replaceAll('\n', '\r\n'),
      'shop/site.yaml': "services: {web: {volumes: ['./site:/srv:ro']}}",
      'shop/web.env': 'COLOR=green\r\n',
      'shop/site/index.html': 'welcome',
    };
    for (const [path, text] of Object.entries(files)) await writeFile(inDriveC(path), text);
  });

  after(async () => {
    await wine('wineserver', '-k');
    await Promise.all(agents.map((agent) => agent.stop()));
    await rm(folder, { recursive: true, force: true });
  });

  it('names the project after its folder, and copies its files', async () => {
    const text = await succeeds('up --dry-run -f compose.yaml -f C:\\shop\\site.yaml');
    assert.match(text, /namespace: shop\n/);
    assert.ok(text.includes(`index.html: ${btoa('welcome')}\n`), text);
  });

  it('deploys the project, shows it and removes it', async () => {
    assert.match(await succeeds('context list'), /home/);
    assert.match(await succeeds('up'), /Project shop is up/);
    assert.match(await succeeds('logs web'), /color green\n/);
    assert.match(await succeeds('ps'), /web/);
    assert.match(await succeeds('exec -T web echo inside'), /inside/);
    await succeeds('access grant ci --project shop -o C:\\me\\ci.kubeconfig');
    await succeeds('down --kubeconfig C:\\me\\ci.kubeconfig');
    assert.deepEqual(await (await agents[0]!.open()).list('/apis/apps/v1/namespaces/shop/deployments'), []);
  });

  it('says which commands need Linux', async () => {
    for (const command of ['agent', 'install', 'reset']) {
      const { code, text } = await skein(command);
      assert.equal(code, 1, text);
      assert.match(text, /acts on a Linux machine/);
    }
  });
});
