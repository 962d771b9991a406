/** The cluster of which `test/fixtures/clusters` has the disks, as earlier releases left them. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { sftpServer, type BackupServer } from '../../e2e/harness/backup-servers.js';
import { useCluster } from '../../e2e/harness/cluster.js';
import { must, run } from '../../e2e/harness/command.js';
import { composeFile, useGit, WEB } from '../../e2e/harness/git.js';
import { ROOT } from '../../e2e/harness/lab.js';
import { commandLine, MAIN } from '../../e2e/harness/program.js';
import { waiter } from '../../support/eventually.js';

export const FIXTURES = join(ROOT, 'test/fixtures/clusters');
export const HOSTS = [1, 2, 3];
export const ROWS = 100;
export const until = waiter(120_000, { pollMs: 300 });

/** The two claims of `db` are a group. */
export const COMPOSE = `name: shop
services:
  db:
    image: postgres:skein
    user: postgres
    restart: always
    command: sh /start.sh
    stop_signal: SIGINT
    environment: [VERSION]
    volumes: [./start.sh:/start.sh:ro, 'data:/var/lib/postgresql', 'notes:/notes']
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 2s}
volumes: {data: {x-skein: {size: 200m}}, notes: {x-skein: {size: 20m}}}
`;
export const START = `set -e
PATH=$PATH:$(echo /usr/lib/postgresql/*/bin)
export PGDATA=/var/lib/postgresql/data
[ -s $PGDATA/PG_VERSION ] || initdb --auth=trust --data-checksums --wal-segsize=1 --no-locale
rm -f $PGDATA/postmaster.pid
exec postgres -k /tmp
`;
export const blogFiles = (text: string) => ({
  'compose.yaml': composeFile({ web: { ...WEB, ports: ['8090:80'] } }),
  'www/index.html': text,
});

/** Hosts without agents. `kept()` is a directory for what lies outside of the machines, and is part of a fixture. */
export function useStoredCluster() {
  const env = { SKEIN_VOLUME_GIGABYTES: '1', SKEIN_VOLUME_TRASH_DAYS: '36500' };
  // The disks hold the paths and addresses of this lab.
  const cluster = useCluster(HOSTS.length, { agents: false, runtime: 'docker', lab: 'e2e', env });
  const git = useGit(cluster);
  const root = dirname(dirname(cluster.lab.dataDir(1)));
  const kept = (...names: string[]) => join(root, 'kept', ...names);
  let [scratch, backups]: [string, BackupServer | undefined] = ['', undefined];

  before(async () => {
    const image = join(ROOT, 'test/database/image');
    await must(image, [], { timeoutMs: 500_000 });
    for (const host of HOSTS) await must(image, ['load'], { env: { DOCKER_HOST: cluster.lab.dockerHost(host) } });
    await mkdir(kept(), { recursive: true });
    scratch = await mkdtemp(join(tmpdir(), 'skein-stored-'));
    backups = await sftpServer(scratch, git.address());
  });
  after(async () => {
    await backups?.stop();
    await rm(scratch, { recursive: true, force: true });
  });

  async function as(kubeconfig: string, ...words: string[]): Promise<string> {
    const { program, args, env: lab } = cluster.lab.commandOn(1, commandLine(MAIN, ...words));
    const { code, stdout, stderr } = await run(program, args, {
      env: { ...lab, KUBECONFIG: kubeconfig },
      timeoutMs: 300_000,
    });
    assert.equal(code, 0, `skein ${words.join(' ')}: ${stdout}${stderr}`);
    return stdout + stderr;
  }
  const inDb = async (script: string) =>
    (await cluster.kubectlMust(1, ['-n', 'shop', 'exec', 'db-0', '--', 'sh', '-c', script])).trim();
  const get = async (path: string) => (await cluster.api(1)).get(`/api/v1/namespaces/shop/${path}`);
  return {
    cluster,
    git,
    root,
    kept,
    backups: () => backups!,
    as,
    skein: (...words: string[]) => as(cluster.kubeconfig, ...words),
    inDb,
    sql: (text: string) => inDb(`psql -h /tmp -qtAc "${text}"`),
    writer: async () => Number((await get('pods/db-0')).spec.nodeName.slice(1)),
    copied: () =>
      until('the copies follow', async () => {
        const claims = await Promise.all(['data', 'notes'].map((name) => get(`persistentvolumeclaims/${name}`)));
        return claims.every(({ status }) => JSON.stringify(status.conditions).includes('CopyFollows'));
      }),
  };
}
