/**
 * Every client command of the reference, on a computer without an agent: as a project's user, and as the administrator.
 * Each works, or says what is missing.
 */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { run } from '../e2e/harness/command.js';
import { defaultKubectl } from '../e2e/harness/kubectl.js';
import { ROOT } from '../e2e/harness/lab.js';
import { ADDRESS, localAgents, startTogether, type LocalAgent } from '../e2e/harness/local-agent.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';

const WORKS = 0;
const REFUSED = /Your grant does not allow/;
type Outcome = typeof WORKS | RegExp;

/** They act on the machine that they run on. */
const NOT_CLIENTS = /^(?:install|check|agent|reset|uninstall|restore|store|cluster|link witness)\b/;

const ROWS: readonly (readonly [words: string, admin: Outcome, user: Outcome])[] = [
  ['version', WORKS, WORKS],
  ['completion bash', WORKS, WORKS],
  ['context list', WORKS, WORKS],
  ['context use home', WORKS, /"home" does not exist/],
  ['kubeconfig', /Run this on a peer/, /Run this on a peer/],
  ['login', /OIDC sign-in is not configured/, /OIDC sign-in is not configured/],
  ['up', WORKS, WORKS],
  ['NAP=800 up', WORKS, WORKS],
  ['rollback', WORKS, WORKS],
  ['rewind --to 20m -y', /has no volumes/, /has no volumes/],
  ['ls', WORKS, WORKS],
  ['ps', WORKS, WORKS],
  ['run --rm web echo once', WORKS, WORKS],
  ['pull', WORKS, WORKS],
  ['build', WORKS, WORKS],
  ['stop', WORKS, WORKS],
  ['start', WORKS, WORKS],
  ['restart', WORKS, WORKS],
  ['logs web', WORKS, WORKS],
  ['exec -T web true', WORKS, WORKS],
  ['apply -n shop -f settings.json', WORKS, WORKS],
  ['get -n shop pods', WORKS, WORKS],
  ['describe -n shop deploy/web', WORKS, WORKS],
  ['scale -n shop deploy/web --replicas 1', WORKS, WORKS],
  ['rollout restart -n shop deploy/web', WORKS, WORKS],
  ['rollout status -n shop deploy/web', WORKS, WORKS],
  ['rollout undo -n shop deploy/web', /no rollout history/, /no rollout history/],
  ['history -n shop deploy/web', WORKS, WORKS],
  ['diff -n shop deploy/web --from 2000-01-01T00:00:00Z', /reaches back to revision/, /reaches back to revision/],
  ['conflicts', WORKS, REFUSED],
  ['delete -n shop configmap/settings', WORKS, WORKS],
  ['kubectl -n shop get pods', WORKS, WORKS],
  ['status', WORKS, WORKS],
  ['ui --no-open', WORKS, WORKS],
  ['image push -n shop web --archive absent.tar', /cannot read the archive/, /cannot read the archive/],
  ['image list -n shop', WORKS, WORKS],
  ['image delete -n shop web:1', /not in the registry/, /not in the registry/],
  ['image import absent.tar', /cannot read the archive/, /cannot read the archive/],
  ['git add site', /repository/, REFUSED],
  ['git ls', WORKS, REFUSED],
  ['git logs absent', /there is no Git source/, REFUSED],
  ['git sync absent', /there is no Git source/, REFUSED],
  ['git history absent', /there is no Git source/, REFUSED],
  ['git deploy absent v1', /there is no Git source/, REFUSED],
  ['git env ls absent', /there is no Git source/, REFUSED],
  ['git env set absent A=1', /there is no Git source/, REFUSED],
  ['git env unset absent A', /there is no Git source/, REFUSED],
  ['git pause absent', /there is no Git source/, REFUSED],
  ['git resume absent', /there is no Git source/, REFUSED],
  ['git remove absent', /there is no Git source/, REFUSED],
  ['token create', WORKS, REFUSED],
  ['token list', WORKS, REFUSED],
  ['token revoke absent', /there is no token/, REFUSED],
  ['peer list', WORKS, REFUSED],
  ['peer remove absent', /no peer "absent"/, REFUSED],
  ['peer promote absent', /there is no worker/, REFUSED],
  ['peer demote absent', /no full peer/, REFUSED],
  ['upgrade absent.tar.gz', /there is no file/, /there is no file/],
  ['reboot --status', WORKS, REFUSED],
  ['alerts add hook --type webhook', /URL on standard input/, /URL on standard input/],
  ['alerts list', WORKS, REFUSED],
  ['alerts test absent', /no such alert receiver/, REFUSED],
  ['alerts remove absent', /there is no receiver/, REFUSED],
  ['rebalance status', WORKS, REFUSED],
  ['rebalance on', WORKS, REFUSED],
  ['rebalance off', WORKS, REFUSED],
  ['rotate --status', WORKS, REFUSED],
  ['access grant guest --project shop --view -o guest.kubeconfig', WORKS, REFUSED],
  ['access list', WORKS, REFUSED],
  ['access revoke guest', WORKS, REFUSED],
  ['host list', WORKS, REFUSED],
  ['host move shop.test shop', WORKS, REFUSED],
  ['host release shop.test', WORKS, REFUSED],
  ['backup schedule', /needs --to/, REFUSED],
  ['backup run', /create one with `skein backup schedule`/, REFUSED],
  ['backup list', /create one with `skein backup schedule`/, REFUSED],
  ['backup accept shop', /create one with `skein backup schedule`/, REFUSED],
  ['backup restore shop', /create one with `skein backup schedule`/, REFUSED],
  ['volume list', WORKS, WORKS],
  ['volume save saved', WORKS, REFUSED],
  ['volume load absent', /no such file/, /no such file/],
  ['volume points', /has no volumes/, /has no volumes/],
  ['volume trash list', WORKS, WORKS],
  ['volume trash restore absent', /is not an entry/, /is not an entry/],
  ['volume trash purge -y absent', /is not an entry/, /is not an entry/],
  ['link token', WORKS, REFUSED],
  ['link add other no-token', /not a link token/, REFUSED],
  ['link list', WORKS, REFUSED],
  ['link offer absent shop', /"absent" not found/, REFUSED],
  ['link accept absent shop', /"absent" not found/, REFUSED],
  ['link share absent shop', /"absent" not found/, REFUSED],
  ['link remove absent', /"absent" not found/, REFUSED],
  ['protect shop --standby absent', /there is no link/, REFUSED],
  ['unprotect shop', /is not protected/, REFUSED],
  ['move shop --to absent', /is not protected/, REFUSED],
  ['chaos --kill-peer --for 1s', /start the agents with --chaos/, REFUSED],
  ['down', WORKS, WORKS],
  ['undelete shop', /remembers no finished deletion/, REFUSED],
];

describe('the commands of a laptop', function () {
  this.timeout(900_000);
  let folder: string;
  let agents: LocalAgent[] = [];

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-client-commands-'));
    agents = await localAgents(1, folder);
    await startTogether(MAIN, agents, ['--runtime', 'process']);
    const [agent] = agents as [LocalAgent];
    const server = ['--server', `https://${ADDRESS}:${agent.ports[0]}`];
    for (const path of ['shop', 'admin/.kube', 'user/.kube']) await mkdir(join(folder, path), { recursive: true });
    await writeFile(
      join(folder, 'admin/.kube/config'),
      await agent.skein(MAIN, 'kubeconfig', '--name=home', ...server),
    );
    await agent.skein(MAIN, 'access', 'grant', 'ci', '--project', 'shop', '-o', join(folder, 'user/.kube/config'));
    const web = {
      image: 'web:1',
      command: ['sh', '-c', 'echo hello; exec sleep $${NAP:-900}'],
      environment: ['NAP'],
      stop_grace_period: '1s',
    };
    await writeFile(join(folder, 'shop/compose.yaml'), JSON.stringify({ services: { web } }));
    const settings = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'settings' }, data: { a: 'b' } };
    await writeFile(join(folder, 'shop/settings.json'), JSON.stringify(settings));
  });

  after(async () => {
    await Promise.all(agents.map((agent) => agent.stop()));
    await rm(folder, { recursive: true, force: true });
  });

  it('are all listed here', async () => {
    const reference = await readFile(join(ROOT, 'docs/reference/cli.md'), 'utf8');
    const names = Array.from(reference.matchAll(/^#+ skein (.*)$/gm), ([, name]) => name!);
    const commands = names.filter(
      (name) => !NOT_CLIENTS.test(name) && !names.some((one) => one.startsWith(`${name} `)),
    );
    const isListed = (name: string) =>
      ROWS.some(([words]) => `${words.replace(/^NAP=\d+ /, '')} `.startsWith(`${name} `));
    assert.deepEqual(
      commands.filter((name) => !isListed(name)),
      [],
    );
  });

  for (const who of ['user', 'admin'] as const) {
    it(`work for the ${who}, or say what is missing`, async () => {
      const path = [dirname(defaultKubectl ?? ''), process.env['PATH']].join(':');
      const env = ['-C', join(folder, 'shop'), '-i', `HOME=${join(folder, who)}`, `PATH=${path}`];
      const wrong: string[] = [];
      for (const [line, admin, user] of ROWS) {
        const words = line.split(' ');
        const variables = words[0]!.includes('=') ? words.splice(0, 1) : [];
        const args = [...env, `SKEIN_DATA_DIR=${join(folder, 'none')}`, ...variables, ...commandLine(MAIN, ...words)];
        const { code, stderr } = await run('env', args, { timeoutMs: 60_000 });
        const outcome = who === 'admin' ? admin : user;
        if (outcome === WORKS ? code !== 0 : code === 0 || !outcome.test(stderr))
          wrong.push(`${line}: ${code} ${stderr}`);
      }
      assert.deepEqual(wrong, []);
    });
  }
});
