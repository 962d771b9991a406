import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { agentConfigSchema } from '../../../src/agent/config.js';
import { environmentName } from '../../../src/agent/config-loader.js';
import { nodeAsOrdinaryUser } from '../ordinary-user.js';
import { skein } from './terminal.js';

const ROOT = fileURLToPath(new URL('../../..', import.meta.url));

describe('the command line', () => {
  it('lists its commands', async () => {
    const { code, out, err } = await skein(['--help']);
    assert.deepEqual({ code, err }, { code: 0, err: '' });
    assert.equal(
      out,
      `Usage: skein [options] [command]

A peer-to-peer Kubernetes-API cluster: run \`skein install\` on each machine, and talk to any peer.

Options:
  --version       Print the version of this program
  -h, --help      Show help

Set up a machine:
  install         Install the agent as a systemd service
  check           Run preflight checks
  agent           Run the agent in the foreground
  reset           Leave the cluster and delete the data on this machine
  uninstall       Remove skein from this machine

Deploy applications:
  up              Deploy a Compose project
  down            Remove a Compose project
  ls              List applications with their addresses
  ps              List the containers of a Compose project
  run             Run a one-off command for a Compose service
  pull            Pull the images of Compose services
  build           Build the images of Compose services
  push            Push built images to their own registries
  config          Check and print a Compose project
  cp              Copy files to or from a Compose service
  kill            Kill Compose services, or signal them
  rm              Remove stopped Compose services
  stop            Stop Compose services
  start           Start stopped Compose services
  restart         Restart Compose services
  rollback        Return a Compose project to its previous version
  cancel          End a project's running operation
  rewind          Return a project's data to an earlier time
  git             Deploy Compose projects at every git push
  apply           Create or update objects from manifests
  scale           Set the number of replicas
  rollout         Manage a rollout
  delete          Delete objects
  image           Make container images available to every node
  registry        Log in to private registries
  outdated        List the images whose tags have moved
  update          Deploy a project's new images

Inspect and debug:
  status          Show peers, roles and the state of the cluster
  ui              Open the dashboard, signed in
  get             Show objects
  describe        Show one or more objects in detail
  logs            Print the logs of a container
  top             Show what services use, now and in the last week
  exec            Run a command in a container
  history         Show who changed which fields of an object
  undelete        Bring back a deleted namespace with its data
  diff            Show how an object changed since a revision or time
  conflicts       Show merge conflicts from network partitions, with both values

Manage the cluster:
  token           Create, list and revoke join tokens
  peer            List, remove, promote and demote peers
  upgrade         Upgrade all peers and workers, with automatic rollback
  drain           Move the pods off a node
  uncordon        Let a node take pods again
  reboot          Drain and reboot machines, one at a time
  alerts          Send problems to a webhook, a chat or by mail
  rebalance       Spread replicas out again after a machine returns
  rotate          Replace the cluster's keys
  kubeconfig      Print the kubeconfig of the administrator
  context         List clusters and switch between them
  access          Give colleagues and CI access to projects
  host            List and move the host names of projects
  login           Sign in with an OIDC identity provider

Back up and restore:
  backup          Back up the cluster to a file, or on a schedule to S3 or SFTP
  restore         Restore a whole cluster from a backup, into a data directory
  volume          List volumes, back up and restore their data, and manage their trash
  store           Verify, dump, encrypt or salvage the store of a machine

Fail over between clusters:
  link            Link this cluster to other clusters
  protect         Keep a namespace ready to run in a linked cluster
  unprotect       End the protection of a namespace
  move            Move a protected namespace to the other cluster

Develop and test:
  cluster         Run local clusters for development and tests
  chaos           Inject faults into peers and report how the cluster responds

Other commands:
  kubectl         Run kubectl, or the built-in command of the same name
  completion      Print a shell completion script
  version         Print the versions of client and server
  help [command]  Show help for a command
`,
    );
  });

  it('explains a command', async () => {
    const { out } = await skein(['logs', '--help']);
    assert.equal(
      out,
      `Usage: skein logs [options] [pod|type/name|service] [container|services...]

Print the logs of a container: \`skein logs web-0\`, \`skein logs -f deploy/web -c app\`; or of all pods with these labels,
by time, also of pods that are gone: \`skein logs -l app=web --since 1h\`; or of the services of a Compose project: \`skein
logs -f web db\`.

Arguments:
  pod|type/name|service      A pod, a workload whose first pod is used, or a service (default: all services)
  container|services         The same as -c; or further services

Options:
  --kubeconfig <file>        Kubeconfig file (default: $KUBECONFIG, then the data directory, then ~/.kube/config)
  --context <name>           Kubeconfig context to use
  -s, --server <url>         API server URL, overriding the kubeconfig
  --data-dir <dir>           Data directory of the agent on this machine (default: /var/lib/skein; SKEIN_DATA_DIR)
  --file <path>              Compose file; repeat to merge several (default: compose.yaml and its override file)
  --project-name <name>      Project name (default: name in the file, else the name of its directory)
  --project-directory <dir>  Where relative paths start (default: the first file's directory)
  --env-file <path>          File with variables for interpolation; repeatable (default: .env)
  --profile <name>           Enable the services of a profile; repeatable
  -n, --namespace <name>     Namespace (default: from the kubeconfig; for a service, the project name)
  -c, --container <name>     Container name (default: the first)
  -l, --selector <labels>    All pods with these labels, merged by time
  -A, --all-namespaces       With --selector: in every namespace
  -f, --follow               Stream new log lines
  -p, --previous             Logs of the previous run of the container
  -t, --timestamps           Prefix each line with its timestamp
  --tail <lines>             Only the last lines; -1 or all for every line. -n with a number means the same (default:
                             "-1")
  --since <time>             Only lines from then on: 5m, 2d, 03:00, yesterday, "2027-01-31 03:00" or RFC 3339
  --until <time>             Only lines until then
  --index <number>           For one service: only this replica, counted from 1
  --no-log-prefix            For services: do not name the replica in each line
  --no-color                 For services: do not color the names
  -h, --help                 Show help
`,
    );
    assert.equal((await skein(['help', 'logs'])).out, out);
    assert.equal((await skein([])).out, (await skein(['--help'])).out);
  });

  it('completes commands, their parts, options and choices', async () => {
    const after = async (...words: string[]) => (await skein(['__complete', ...words])).out.trim().split('\n');
    assert.deepEqual(await after('un'), ['uncordon', 'undelete', 'uninstall', 'unprotect']);
    assert.deepEqual(await after('token', ''), ['create', 'list', 'revoke']);
    assert.deepEqual(await after('get', 'pods', '--name'), ['--namespace']);
    assert.deepEqual(await after('store', 'dump', '-o', ''), ['json', 'yaml']);
    assert.deepEqual(await after('get', 'po'), ['']);
    for (const shell of ['bash', 'zsh', 'fish'])
      assert.match((await skein(['completion', shell])).out, /skein __complete/);
  });

  it('has a flag for every setting of the agent, with doc, default and variable', async () => {
    const { out } = await skein(['agent', '--help']);
    const text = out.replaceAll(/\s+/g, ' ');
    for (const [key, { description = '' }] of Object.entries(agentConfigSchema.shape)) {
      assert.ok(description !== '', `${key} has no doc`);
      assert.ok(
        text.includes(` --${environmentName(key).slice(6).toLowerCase().replaceAll('_', '-')} `),
        `no flag for ${key}`,
      );
      assert.ok(text.includes(`${description} (`), `no doc for ${key}`);
      assert.ok(text.includes(`${environmentName(key)})`), `no variable for ${key}`);
    }
    assert.ok(
      text.includes(
        '--data-dir <dir> Directory for the store, keys, pod files and volumes (default: /var/lib/skein; SKEIN_DATA_DIR)',
      ),
    );
    assert.ok(
      text.includes(
        '--runtime <docker|containerd|cri|process|fake> Container runtime; containerd starts containers faster than Docker Engine, and cri is for CRI-O (default: docker; SKEIN_RUNTIME)',
      ),
    );
    assert.ok(text.includes('--api-port <n> TCP port of the Kubernetes API (HTTPS) (default: 6443; SKEIN_API_PORT)'));
  });

  it('refuses what makes no sense in one line, with exit code 2', async () => {
    const usage: [string, RegExp][] = [
      ['frob', /^error: unknown command 'frob'$/],
      ['gett pods', /^error: unknown command 'gett' \(Did you mean get\?\)$/],
      ['agent --frob', /^error: unknown option '--frob'$/],
      ['agent extra', /^error: too many arguments for 'agent'\. Expected 0 arguments but got 1: extra\.$/],
      ['agent --api-port banana', /^error: invalid configuration: apiPort: .*$/],
      ['agent --runtime podman', /^error: invalid configuration: runtime: .*$/],
      ['agent --api-port 70000', /^error: .*: apiPort: must be a port from 0 to 65535, not "70000" \(--api-port\)$/],
      ['agent --name -', /^error: invalid configuration: name: must be a lower case DNS name, not "-" \(--name\)$/],
      ['agent --config /nonexistent/c.yaml', /^error: cannot read the configuration \/nonexistent\/c\.yaml: .*$/],
      ['token', /^error: a command is needed; see `skein --help`$/],
      ['token create --ttl soon', /^error: --ttl: "soon" is not a duration of a second or more, such as 30m or 24h$/],
      ['token revoke', /^error: missing required argument 'id'$/],
      ['get', /^error: you must specify the type of resource, such as pods$/],
      [
        'get pods -o xml',
        /^error: unable to match a printer suitable for the output format "xml", allowed formats are: json,name,wide,yaml$/,
      ],
      ['get pods/a svc', /^error: there is no need to specify a resource type .*$/],
      ['apply', /^error: required option '-f, --filename <path...>' not specified$/],
      ['delete pods', /^error: resource\(s\) were provided, but no name was specified$/],
      ['delete pods a --all', /^error: name cannot be provided when a selector is specified$/],
      ['delete pods a --grace-period x', /^error: --grace-period: "x" is not a whole number of seconds$/],
      ['logs a --tail x', /^error: --tail must be greater than or equal to -1$/],
      ['logs a b -c c', /^error: only one of -c or an inline \[CONTAINER\] arg is allowed$/],
      [
        'status -o xml',
        /^error: option '-o, --output <format>' argument 'xml' is invalid\. Allowed choices are json\.$/,
      ],
    ];
    for (const [line, expected] of usage) {
      const { code, out, err } = await skein(line.split(' ').filter((word) => word !== ''));
      assert.match(err, new RegExp(`${expected.source.slice(0, -1)}\n$`), line);
      assert.deepEqual({ line, code, out }, { line, code: 2, out: '' });
    }
  });

  it('refuses what cannot be done in one line, with exit code 1', async () => {
    const failures: [string, RegExp][] = [
      [
        'get pods',
        /^error: no cluster to talk to: there is neither \/nonexistent\/admin\.kubeconfig nor \/\S+\/skein-home-\w+\/\.kube\/config; .*$/,
      ],
      [
        'status --data-dir /none',
        /^error: there is no \/none\/admin\.kubeconfig: is the agent of this data directory running\?$/,
      ],
      [
        'get pods --kubeconfig /none',
        /^error: error loading config file "\/none": open \/none: no such file or directory$/,
      ],
      [
        'kubeconfig',
        /^error: cannot read the kubeconfig: open \/nonexistent\/admin\.kubeconfig: no such file or directory\nRun this on a peer\. [^\n]+$/,
      ],
      ['apply -f /none.yaml', /^error: the path "\/none\.yaml" does not exist$/],
      ['image import /none.tar', /^error: cannot read the archive: open \/none\.tar: no such file or directory$/],
      [`image import ${ROOT}package.json`, /^error: .*package\.json is not an image archive \(tar\)$/],
    ];
    for (const [line, expected] of failures) {
      const { code, out, err } = await skein(line.split(' '));
      assert.match(err, new RegExp(`${expected.source.slice(0, -1)}\n$`), line);
      assert.deepEqual({ line, code, out }, { line, code: 1, out: '' });
    }
  });

  it('tells a data directory that may not be read from one without an agent', async function () {
    this.timeout(120_000);
    const dir = mkdtempSync(join(tmpdir(), 'skein-closed-'));
    writeFileSync(join(dir, 'admin.kubeconfig'), '');
    chmodSync(dir, 0o000);
    try {
      const expected = `error: this user may not read ${dir}/admin.kubeconfig: use sudo, or a kubeconfig of your own\n`;
      for (const command of [['get', 'pods'], ['kubeconfig']]) {
        const { code, stderr } = await nodeAsOrdinaryUser('src/cli/main.ts', ...command, '--data-dir', dir);
        assert.deepEqual([code, stderr], [1, expected]);
      }
    } finally {
      chmodSync(dir, 0o700);
      rmSync(dir, { recursive: true });
    }
  });

  describe('as a process', () => {
    let dir: string;
    beforeEach(() => {
      dir = mkdtempSync(join(tmpdir(), 'skein-cli-'));
    });
    afterEach(() => rmSync(dir, { recursive: true }));

    const spawned = (args: readonly string[], env: Record<string, string> = {}) =>
      new Promise<{ code: number | null; out: string; err: string }>((resolve) => {
        const main = join(ROOT, 'src/cli/main.ts');
        const child = spawn(process.execPath, ['--import', 'tsx', main, ...args], {
          cwd: ROOT,
          env: { PATH: process.env['PATH'] ?? '', HOME: dir, SKEIN_DATA_DIR: dir, ...env },
        });
        let out = '';
        let err = '';
        child.stdout.on('data', (chunk: Buffer) => (out += chunk.toString()));
        child.stderr.on('data', (chunk: Buffer) => (err += chunk.toString()));
        child.once('close', (code) => resolve({ code, out, err }));
      });

    it('ends with the exit code and without a stack trace', async () => {
      const file = join(dir, 'kubeconfig');
      writeFileSync(
        file,
        'clusters: [{name: c, cluster: {server: "https://127.0.0.1:1"}}]\ncontexts: [{name: x, context: {cluster: c}}]\ncurrent-context: x\n',
      );
      const refused =
        'The connection to the server 127.0.0.1:1 was refused - did you specify the right host or port?\n';
      const [version, unknown, unreachable, debug] = await Promise.all([
        spawned(['version', '--client']),
        spawned(['get', '--frob']),
        spawned(['get', 'pods'], { KUBECONFIG: file }),
        spawned(['get', 'pods'], { KUBECONFIG: file, SKEIN_DEBUG: '1' }),
      ]);
      assert.match(version.out, /^Client Version: v\d+\.\d+\.\d+\n$/);
      assert.deepEqual([version.code, version.err], [0, '']);
      assert.deepEqual(unknown, { code: 2, out: '', err: "error: unknown option '--frob'\n" });
      assert.deepEqual(unreachable, { code: 1, out: '', err: refused });
      assert.match(debug.err, /UnreachableError: .*\n {4}at [^]*was refused/);
    }).timeout(60_000);

    it('says in one line that Node.js is too old', async () => {
      const old = `data:text/javascript,Object.defineProperty(process,'versions',{value:{node:'24.24.0'}})`;
      const { code, out, err } = await spawned(['get', 'pods'], { NODE_OPTIONS: `--import=${old}` });
      assert.deepEqual([code, out], [1, '']);
      assert.match(err, /^error: skein needs Node\.js 26 or later; .*\n$/);
    }).timeout(60_000);
  });
});
