/** A real Gitea, whose program `GITEA` names, with its own SSH and HTTPS servers. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import type { Cluster } from '../../e2e/harness/cluster.js';
import { must } from '../../e2e/harness/command.js';
import { Clone } from '../../e2e/harness/git-server.js';
import { composeFile, until, useGit, WEB } from '../../e2e/harness/git.js';
import { freePort } from '../../support/ports.js';

const GITEA = process.env['GITEA'] ?? 'gitea';

export function withGitea(cluster: Cluster): void {
  let forge: ChildProcess | undefined;
  after(() => forge?.kill('SIGKILL') && once(forge, 'exit'));
  const { server, address, git, ends, serves } = useGit(cluster);
  let [https, ssh, token] = ['', '', ''];
  let clone: Clone;

  async function api(path: string, body?: object) {
    const flags = [
      '-sSf',
      '--noproxy',
      '*',
      '--cacert',
      server.file('cert.pem'),
      '-H',
      `Authorization: Bearer ${token}`,
    ];
    return JSON.parse(
      await must('curl', [...flags, ...(body ? ['--json', JSON.stringify(body)] : []), `${https}/api/v1/${path}`]),
    );
  }

  before(async () => {
    const [httpsPort, sshPort] = [await freePort(), await freePort()];
    [https, ssh] = [`https://${address()}:${httpsPort}`, `ssh://git@${address()}:${sshPort}`];
    const config = `I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
      [server]
      PROTOCOL = https
      ROOT_URL = ${https}/
      LOCAL_ROOT_URL = ${https}/
      HTTP_ADDR = ${address()}
      HTTP_PORT = ${httpsPort}
      CERT_FILE = ${server.file('cert.pem')}
      KEY_FILE = ${server.file('key.pem')}
      START_SSH_SERVER = true
      BUILTIN_SSH_SERVER_USER = git
      SSH_LISTEN_HOST = ${address()}
      SSH_PORT = ${sshPort}
      SSH_ROOT_PATH = ${server.file('ssh')}
      SSH_SERVER_HOST_KEYS = ${server.file('host')}
      OFFLINE_MODE = true
      [database]
      DB_TYPE = sqlite3
      [security]
      INSTALL_LOCK = true
      [oauth2]
      ENABLED = false
      [cron.update_checker]
      ENABLED = false`;
    await writeFile(server.file('app.ini'), config.replaceAll(/^ +/gm, ''));
    const common = ['--config', server.file('app.ini'), '--work-path', server.folder];
    await must(GITEA, [...common, 'migrate']);
    const user =
      'admin user create --username team --email team@example.com --random-password --must-change-password=false --access-token';
    token = /[\da-f]{40}/.exec(await must(GITEA, [...common, ...user.split(' ')]))?.[0] ?? '';
    await writeFile(server.file('token'), token);
    forge = spawn(GITEA, [...common, 'web'], { stdio: 'ignore' });
    await until('Gitea answers', () => api('version'));
    await api('user/repos', { name: 'blog', private: true });
    clone = await Clone.of(`${https.replace('//', `//team:${token}@`)}/team/blog.git`, server.file('clone'));
    clone.env['GIT_SSL_CAINFO'] = server.file('cert.pem');
    await clone.git(['config', 'http.proxy', '']);
    await clone.push({ 'compose.yaml': composeFile({ web: { ...WEB, ports: ['8083:80'] } }), 'www/index.html': 'one' });
  });

  it('deploys over SSH with a deploy key', async () => {
    const asked = await git(['add', 'blog', `${ssh}/team/blog.git`, '--interval', '3s'], 1);
    await api('repos/team/blog/keys', { title: 'skein', key: /ssh-ed25519 .*/.exec(asked)?.[0], read_only: true });
    await git(['add', 'blog', '--yes']);
    await serves(':8083', 'one');
  });

  it("deploys over HTTPS with a token, and sets the commit's status", async () => {
    await git([
      'add',
      'blog',
      `${https}/team/blog.git`,
      ...server.flags('blog').slice(1),
      '--status-token-file',
      server.file('token'),
    ]);
    const commit = await clone.push({ 'www/index.html': 'two' });
    await ends('blog', commit, 'Deployed');
    await serves(':8083', 'two');
    assert.equal((await api(`repos/team/blog/commits/${commit}/status`)).state, 'success');
  });

  it('returns to a commit that no branch or tag names', async () => {
    await git(['deploy', 'blog', await clone.git(['rev-parse', 'HEAD~'])]);
    await serves(':8083', 'one');
  });
}
