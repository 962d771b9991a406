/**
 * What the holders of grants can read, seen from outside. Two projects have a marker wherever a Compose file can hold a
 * value. Each holder runs every client command, and asks for every resource and route. The commands and routes come from
 * the program, so new ones are covered. The containers are real processes.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { Agent, request } from 'node:https';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { gunzipSync, gzipSync } from 'node:zlib';
import { parse } from 'yaml';
import { PROJECT_COMMANDS } from '../../../src/api/skein/project-commands.js';
import { DATA_ACTIONS } from '../../../src/api/storage/points.js';
import { bindingsOf, buildRoleOf } from '../../../src/cli/access/objects.js';
import type { Json } from '../../e2e/harness/api.js';
import { ROWS, unlistedCommands } from '../../e2e/harness/client-commands.js';
import { ROOT } from '../../e2e/harness/lab.js';
import { ADDRESS, localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { MAIN } from '../../e2e/harness/program.js';
import { eventually } from '../../support/eventually.js';
import { freePort } from '../../support/ports.js';
import { skein } from '../../unit/cli/terminal.js';

const PROJECTS = ['shop', 'bank'] as const;
type Project = (typeof PROJECTS)[number];

/** These pages are generated from the program, and test/unit/docs fails if they differ from it. */
const reference = (page: string) => readFileSync(join(ROOT, 'docs/reference', page), 'utf8');

const marker = (project: Project, place: string) => `MARK-${project}-${place}-END`;

/**
 * `edition` is in the variable and the command, so that the first one remains only in versions and in the history.
 * Each container writes what it was given to its own view of the directory `notes`.
 */
function filesOf(project: Project, edition: string, notes: string): Record<string, string> {
  const mark = (place: string) => marker(project, place);
  const script = (text: string, place: string) => ['sh', '-c', text, mark(place)];
  const web = {
    image: 'web',
    entrypoint: script(`echo "$$0 $$1" >${notes}/started; echo serving; exec sleep 900`, 'entrypoint'),
    command: ['${COMMAND}'],
    environment: { PLAIN: mark(`variable${edition}`), 'odd name': mark('oddvariable'), VIRTUAL_PATH: mark('proxy') },
    env_file: 'web.env',
    healthcheck: { test: ['CMD', ...script(`echo "$$0" >${notes}/checked`, 'healthcheck')] },
    post_start: [{ command: script(`echo "$$0" >${notes}/hooked`, 'poststart') }],
    pre_stop: [{ command: script('true', 'prestop') }],
    labels: { password: mark('label') },
    label_file: 'labels',
    annotations: { password: mark('annotation') },
    deploy: { labels: { password: mark('nowhere') } },
    logging: { options: { token: mark('nowhere') } },
    configs: ['content', 'file', 'variable'],
    secrets: ['file', 'variable'],
    volumes: ['./settings.php:/settings.php:ro', './site:/site:ro'],
    stop_grace_period: '1s',
    'x-skein': { host: `${project}.test`, port: 80, tls: false },
  };
  const compose = {
    services: { web, job: { image: 'web', restart: 'no', command: script('true', 'job') } },
    configs: { content: { content: mark('content') }, file: { file: 'config' }, variable: { environment: 'CONFIG' } },
    secrets: { file: { file: 'secret' }, variable: { environment: 'SECRET' } },
    'x-skein': { observers: [project] },
  };
  return {
    'compose.yaml': JSON.stringify(compose),
    '.env': `COMMAND=${mark(`command${edition}`)}\nCONFIG=${mark('configvariable')}\nSECRET=${mark('secretvariable')}`,
    'web.env': `FILED=${mark('envfile')}`,
    labels: `filed=${mark('labelfile')}`,
    config: mark('configfile'),
    secret: mark('secretfile'),
    'settings.php': mark('mountedfile'),
    'site/index.html': mark('mounteddirectory'),
  };
}

/** Also those in Base64 or compressed, however deeply. */
function markersIn(bytes: Buffer): string[] {
  if (bytes[0] === 0x1f && bytes[1] === 0x8b) return markersIn(gunzipSync(bytes, { finishFlush: 2 }));
  const text = bytes.toString('latin1');
  const encoded = text.match(/[A-Za-z0-9+/]{20,}/g) ?? [];
  return [
    ...(text.match(/MARK-\w+-\w+-END/g) ?? []),
    ...encoded.flatMap((one) => markersIn(Buffer.from(one, 'base64'))),
  ];
}

const HOLDERS: Readonly<Record<string, { flags: string; own?: Project }>> = {
  viewer: { flags: '--project shop --view' },
  auditor: { flags: '--all-projects --view' },
  deployer: { flags: '--project shop', own: 'shop' },
  builder: { flags: '--project shop --build', own: 'shop' },
  privileged: { flags: '--project shop --privileged', own: 'shop' },
};

describe('the holder of a grant', function () {
  this.timeout(300_000);
  const cwd = process.cwd();
  let folder: string;
  let agent: LocalAgent;
  let reads: string[];
  let bankBefore: unknown;

  const fileOf = (user: string) => (user === 'admin' ? agent.kubeconfig : join(folder, `${user}.kubeconfig`));
  async function typed(user: string, directory: string, words: readonly string[]) {
    const { code, out, err } = await skein(words, {
      env: { KUBECONFIG: fileOf(user), COMPOSE_FILE: join(folder, directory, 'compose.yaml') },
    });
    return { code, text: out + err };
  }
  async function must(directory: string, ...words: string[]): Promise<string> {
    const { code, text } = await typed('admin', directory, words);
    assert.equal(code, 0, `${words.join(' ')}: ${text}`);
    return text;
  }
  async function write(directory: string, files: Record<string, string>): Promise<void> {
    for (const [name, text] of Object.entries(files)) {
      await mkdir(dirname(join(folder, directory, name)), { recursive: true });
      await writeFile(join(folder, directory, name), text);
    }
  }

  /** Sends lines such as `GET /api` with the user's credentials, and returns each marker with a line that showed it. */
  async function seenBy(user: string, lines: readonly string[]): Promise<Map<string, string>> {
    const { clusters, users } = parse(await readFile(fileOf(user), 'utf8')) as Json;
    const decoded = (text = '') => Buffer.from(text, 'base64');
    const { token, 'client-certificate-data': cert, 'client-key-data': key } = users[0].user;
    const ca = decoded(clusters[0].cluster['certificate-authority-data']);
    const pool = new Agent({ keepAlive: true, ca, ...(cert && { cert: decoded(cert), key: decoded(key) }) });
    const seen = new Map<string, string>();
    for (const line of lines) {
      const [method, path] = line.split(' ');
      const headers = { 'content-type': 'application/json', ...(token && { authorization: `Bearer ${token}` }) };
      const body = await new Promise<Buffer>((resolve, reject) => {
        const options = { host: ADDRESS, port: agent.ports[0], method, path, headers, agent: pool };
        request(options, (response) => resolve(buffer(response)))
          .on('error', reject)
          .end(method === 'POST' ? '{}' : undefined);
      });
      for (const one of markersIn(body)) seen.set(one, line);
    }
    pool.destroy();
    return seen;
  }

  /** Every list, and every object of the projects with its subresources, history and conflicts. */
  async function resourceReads(): Promise<string[]> {
    const api = await agent.open();
    const groups: Json[] = (await api.get('/apis')).groups;
    const paths: string[] = [];
    for (const root of ['/api/v1', ...groups.map((one) => `/apis/${one.preferredVersion.groupVersion}`)]) {
      const resources: Json[] = (await api.get(root)).resources;
      for (const { name, namespaced } of resources.filter(({ verbs }) => verbs.includes('list'))) {
        const parts = resources.filter((one) => one.name.startsWith(`${name}/`)).map((one) => one.name.split('/')[1]);
        paths.push(`${root}/${name}`);
        for (const list of namespaced ? PROJECTS.map((one) => `${root}/namespaces/${one}/${name}`) : []) {
          paths.push(list, `/skein/v1/conflicts${list}`);
          for (const { metadata } of (await api.get(list)).items as Json[]) {
            const object = `${list}/${metadata.name}`;
            // A proxy request would go to the service itself, which answers as it likes.
            const below = parts.filter((part) => part !== 'proxy').map((part) => `${object}/${part}`);
            paths.push(object, `/skein/v1/history${object}`, ...below);
          }
        }
      }
    }
    return paths.map((path) => `GET ${path}`);
  }

  /** Every route with each of its methods, aimed at the project. */
  function routeCalls(project: Project): string[] {
    const rests: Record<string, readonly string[]> = {
      'projects/': [...PROJECT_COMMANDS, 'history'].map((command) => `${project}/${project}/${command}?dryRun=true`),
      'project-data/': Object.keys(DATA_ACTIONS).map((action) => `${project}/${action}`),
      '/v2/': ['_catalog', `${project}/web/tags/list`, `${project}/web/manifests/latest`],
      'builds/': [`${agent.name}?namespace=${project}&pod=web`],
      'via/': [`${agent.name}/skein/v1/status`],
    };
    const routes = [...reference('api-reference.md').matchAll(/^\| `((?:[A-Z]+, )*[A-Z]+) (\S+)`/gm)];
    assert.ok(routes.length > 40);
    return routes.flatMap(([, methods = '', path = '']) => {
      const start = path.replace(/\*$/, '');
      const ends = start === path ? [`?namespace=${project}`] : (rests[start] ?? [project]);
      const root = path.startsWith('/') ? '' : '/skein/v1/';
      return methods.split(', ').flatMap((method) => ends.map((end) => `${method} ${root}${start}${end}`));
    });
  }

  /** In a directory that has the project's name, but none of its values. */
  async function printedFor(user: string, project: Project): Promise<Map<string, string>> {
    const seen = new Map<string, string>();
    const more = ['up --dry-run=server', 'rollback --dry-run', 'get -n shop all,secrets,configmaps -o yaml'];
    for (const line of [...more, ...ROWS.map(([words]) => words.replace(/^NAP=\d+ /, ''))]) {
      const { text } = await typed(user, `guess/${project}`, line.replaceAll('shop', project).split(' '));
      for (const one of markersIn(Buffer.from(text))) seen.set(one, `skein ${line}`);
    }
    return seen;
  }

  const SHOW = 'cd "$0"; cat started checked hooked /content /settings.php /site/index.html /run/secrets/file; env';
  async function bank() {
    const api = await agent.open();
    const versions = async (path: string) =>
      ((await api.get(path)).items as Json[]).map(({ metadata }) => `${metadata.uid} ${metadata.generation}`);
    const lists = [
      '/api/v1/namespaces/bank/pods',
      '/api/v1/namespaces/bank/secrets',
      '/apis/apps/v1/namespaces/bank/deployments',
      '/apis/networking.k8s.io/v1/namespaces/bank/ingresses',
    ];
    return {
      objects: await Promise.all(lists.map(versions)),
      hosts: (await must('bank', 'host', 'list')).match(/^bank\.test +bank +-$/m)?.length,
      answer: await must('bank', 'exec', '-T', 'web', 'sh', '-c', SHOW, folder),
    };
  }

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-grants-'));
    [agent] = (await localAgents(1, folder)) as [LocalAgent];
    const ports = ['--ingress-http-port', String(await freePort()), '--ingress-https-port', String(await freePort())];
    await startTogether(MAIN, [agent], ['--runtime', 'process', ...ports]);
    // Some commands write files.
    process.chdir(folder);
    async function deploy(project: Project): Promise<void> {
      await write(`guess/${project}`, {
        'compose.yaml': 'services: {web: {image: web, command: sleep 900, stop_grace_period: 0s}}',
      });
      for (const edition of ['old', 'new']) {
        await write(project, filesOf(project, edition, folder));
        await must(project, 'up');
      }
      const variable = `ONCE=${marker(project, 'runvariable')}`;
      await must(project, 'run', '-d', '-e', variable, 'job', 'sh', '-c', 'exec sleep 900', marker(project, 'run'));
      await must(
        project,
        'exec',
        '-T',
        '-e',
        `ONCE=${marker(project, 'nowhere')}`,
        'web',
        'true',
        marker(project, 'nowhere'),
      );
    }
    await Promise.all(PROJECTS.map(deploy));
    for (const [name, { flags }] of Object.entries(HOLDERS))
      await must('shop', 'access', 'grant', name, '-o', fileOf(name), ...flags.replace(' --build', '').split(' '));
    // The command refuses a builder that runs only processes.
    const [api, rbac] = [await agent.open(), '/apis/rbac.authorization.k8s.io/v1'];
    const bindings = bindingsOf({ name: 'builder', right: 'deploy', namespaces: ['shop'], builder: agent.name });
    await api.call('POST', `${rbac}/clusterroles`, buildRoleOf(agent.name));
    await api.call('POST', `${rbac}/clusterrolebindings`, bindings.at(-1));
    reads = await resourceReads();
    bankBefore = await bank();
  });

  after(async () => {
    // The containers and their mounts would outlive the agent.
    const namespaces = [...PROJECTS, 'wiki'];
    await typed('admin', '.', ['delete', 'namespace', ...namespaces]);
    await eventually('no pod is left', 60_000, async () => (await readdir(join(agent.dataDir, 'pods'))).length === 0);
    process.chdir(cwd);
    await agent.stop();
    await rm(folder, { recursive: true, force: true });
  });

  it('is tried with every command', () => {
    assert.deepEqual(unlistedCommands(reference('cli.md')), []);
  });

  it('would be found to see a marker, as the administrator is', async () => {
    const hidden = Buffer.from(`"${gzipSync(btoa(marker('bank', 'x'))).toString('base64')}"`);
    assert.deepEqual(markersIn(hidden), [marker('bank', 'x')]);
    const written = ['old', 'new'].flatMap((edition) =>
      markersIn(Buffer.from(Object.values(filesOf('bank', edition, folder)).join())),
    );
    // Of an annotation, only a hash is kept.
    const stored = [...written, marker('bank', 'run'), marker('bank', 'runvariable')].filter(
      (one) => !/nowhere|annotation/.test(one),
    );
    const seen = await seenBy('admin', reads);
    assert.deepEqual(
      stored.filter((one) => !seen.has(one)),
      [],
    );
  });

  it('has containers that see the values and nothing more, and that a second up leaves alone', async () => {
    const { answer } = await bank();
    const seen = markersIn(Buffer.from(answer));
    for (const place of [
      'entrypoint',
      'commandnew',
      'healthcheck',
      'poststart',
      'content',
      'mountedfile',
      'variablenew',
    ])
      assert.ok(seen.includes(marker('bank', place)), place);
    assert.doesNotMatch(answer, /skein\.word|prestop/);
    assert.match(await must('bank', 'up'), /^No changes/m);
  });

  for (const [user, { flags, own }] of Object.entries(HOLDERS)) {
    it(`with ${flags} sees ${own ? 'only the values of that project' : 'no value'}`, async () => {
      const targets = own ? (['bank'] as const) : PROJECTS;
      const seen = [...(await seenBy(user, [...reads, ...targets.flatMap(routeCalls)]))];
      for (const project of targets) seen.push(...(await printedFor(user, project)));
      assert.deepEqual(
        seen.filter(([one]) => !one.startsWith(`MARK-${own}-`)),
        [],
      );
      assert.equal(seen.length > 0, own !== undefined);
    });
  }

  it('sees nothing of the other project while it operates its own', async () => {
    const seen = [...(await seenBy('deployer', routeCalls('shop'))), ...(await printedFor('deployer', 'shop'))];
    assert.deepEqual(
      seen.filter(([one]) => !one.startsWith('MARK-shop-')),
      [],
    );
  });

  it("cannot take a path of the other's host, also while that is down, unless it is shared or moved", async () => {
    const web = { image: 'web', command: 'sleep 900', stop_grace_period: '0s', healthcheck: { test: 'true' } };
    const routed = (more: object) => ({
      'compose.yaml': JSON.stringify({
        services: { web: { ...web, 'x-skein': { host: 'wiki.test', port: 80, tls: false, ...more } } },
      }),
    });
    const recorded = (owner: RegExp) =>
      eventually('the record', 30_000, async () => owner.test(await must('wiki', 'host', 'list')));
    const up = async () => (await typed('deployer', 'guess/shop', ['up'])).text;
    await write('wiki', routed({}));
    await write('guess/shop', routed({ path: '/login' }));
    await must('wiki', 'up');
    await recorded(/^wiki\.test +wiki +-$/m);
    await must('wiki', 'down');
    assert.match(await up(), /the host wiki\.test belongs to another namespace/);
    await write('wiki', routed({ shared_with: ['shop'] }));
    await must('wiki', 'up');
    assert.match(await up(), /Project shop is up/);
    await must('wiki', 'host', 'move', 'wiki.test', 'shop');
    await eventually('the problem', 30_000, async () =>
      /wiki\.test belongs to another/.test((await typed('admin', 'wiki', ['status'])).text),
    );
  });

  it('has left the other project as it was', async () => {
    assert.deepEqual(await bank(), bankBefore);
  });
});
