/** The runner's Git client against real OpenSSH and `git http-backend`. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { systemClock } from '../../../src/base/clock.js';
import { listBranches } from '../../../src/git/repository/branches.js';
import { fetchCommit } from '../../../src/git/repository/fetch.js';
import type { Remote } from '../../../src/git/repository/remote.js';
import { generateDeployKey } from '../../../src/git/repository/ssh.js';
import { TreeFiles } from '../../../src/git/repository/tree.js';
import { GitServer, TOKEN, type Clone } from '../../e2e/harness/git-server.js';

describe('fetching from Git', function () {
  this.timeout(120_000);
  const server = new GitServer();
  const long = Array.from({ length: 30_000 }, (_, line) => `${line * 7_919}\n`).join('');
  let credentials: Omit<Remote, 'url'>;
  let clone: Clone;
  let commit: string;
  const remote = (protocol: 'ssh' | 'https', name = 'shop') => ({ ...credentials, url: server.url(protocol, name) });
  const list = (one: Remote) => listBranches(one, systemClock);

  before(async () => {
    await server.start();
    const pair = generateDeployKey('test');
    await server.authorize(pair.public);
    const ca = await readFile(server.file('cert.pem'), 'utf8');
    credentials = { ca, token: TOKEN, sshKey: pair.private, hostKey: await server.fingerprint() };
    await server.create('empty');
    clone = await server.create('shop');
    await clone.push({ 'a/one': 'old' });
    await clone.git(['push', 'origin', 'HEAD:refs/tags/main', 'HEAD:refs/pull/1/head']);
    // Git sends one of two similar files as a delta.
    commit = await clone.push({ 'a/one': long, 'a/twö': `${long}more`, empty: '', link: { link: 'a' } });
  });
  after(() => server.stop());

  for (const protocol of ['ssh', 'https'] as const) {
    it(`lists only branches and tags over ${protocol}`, async () => {
      const { heads, defaultBranch, tags } = await list(remote(protocol));
      assert.deepEqual([heads, defaultBranch, [...tags.keys()]], [new Map([['main', commit]]), 'main', ['main']]);
      assert.equal((await list(remote(protocol, 'empty'))).heads.size, 0);
      await assert.rejects(list(remote(protocol, 'absent')), { reason: 'Denied' });
    });

    it(`fetches a branch over ${protocol}, and not the tag of its name`, async () => {
      const { id, root } = await fetchCommit(remote(protocol), 'main', systemClock);
      const read = (path: string) => new TreeFiles(root, '/r').read(`/r/${path}`, Infinity).toString();
      assert.equal(id, commit);
      assert.deepEqual(['a/one', 'link/twö', 'empty'].map(read), [long, `${long}more`, '']);
    });

    it(`fetches an earlier commit or a tag over ${protocol}, although HEAD names no branch and a file has a backslash`, async () => {
      const other = await server.create(protocol);
      await other.git(['--git-dir', server.file(`team/${protocol}.git`), 'symbolic-ref', 'HEAD', 'refs/heads/master']);
      const tagged = await other.push({ 'mnt-a\\x2db.mount': '' });
      await other.git(['tag', '-a', '-m', 'release', 'v1']);
      await other.git(['push', 'origin', 'v1']);
      const earlier = await other.push({ a: '1' });
      const last = await other.push({ a: '2' });
      const idOf = async (pin?: string) => (await fetchCommit(remote(protocol, protocol), 'main', systemClock, pin)).id;
      assert.deepEqual([await idOf(), await idOf(earlier), await idOf('refs/tags/v1')], [last, earlier, tagged]);
      await assert.rejects(idOf('refs/tags/v2'), { reason: 'Refused', message: /no tag v2/ });
      await assert.rejects(idOf('1'.repeat(40)), { reason: 'Refused', message: /11111111 is not among/ });
    });
  }

  it('tells an unknown host key from a changed one', async () => {
    await assert.rejects(list({ ...remote('ssh'), hostKey: undefined }), {
      reason: 'UnknownHost',
      hostKey: credentials.hostKey,
    });
    await assert.rejects(list({ ...remote('ssh'), hostKey: 'SHA256:other' }), {
      reason: 'ChangedHost',
      hostKey: undefined,
    });
  });

  it("takes the fingerprint of the server's RSA key too, and an RSA deploy key", async () => {
    const pair = generateDeployKey('test', 'rsa');
    await server.authorize(pair.public);
    const { heads } = await list({ ...remote('ssh'), sshKey: pair.private, hostKey: await server.fingerprint('rsa') });
    assert.equal(heads.get('main'), commit);
    assert.equal((await list(remote('ssh'))).heads.get('main'), commit);
  });

  it('reports a wrong key, token or certificate', async () => {
    await assert.rejects(
      list({ ...remote('ssh'), sshKey: generateDeployKey('other').private }),
      /does not accept the deploy key/,
    );
    await assert.rejects(
      list({ ...remote('https'), token: 'wrong' }),
      /status 401; check the address, the token, and the --username/,
    );
    await assert.rejects(list({ ...remote('https'), ca: undefined }), /self-signed certificate; .* --ca-file$/);
  });

  it('refuses a small pack with a huge file', async () => {
    await clone.push({ zeros: Buffer.alloc(65 * 2 ** 20) }, 'huge');
    await assert.rejects(fetchCommit(remote('https'), 'huge', systemClock), {
      reason: 'Refused',
      message: /more than 64 MiB/,
    });
  });

  /** Fetches a commit that has the file below `depth` levels of directories, each with these names. */
  async function nested(file: string, names: readonly string[], depth: number) {
    let [mode, id] = ['100644 blob', await clone.git(['rev-parse', `${commit}:${file}`])];
    for (let level = 0; level < depth; level++, mode = '040000 tree')
      id = await clone.git(['mktree'], names.map((name) => `${mode} ${id}\t${name}\n`).join(''));
    await clone.git([
      'push',
      '-f',
      'origin',
      `${await clone.git(['commit-tree', '-m', 'nested', id])}:refs/heads/nested`,
    ]);
    return fetchCommit(remote('https'), 'nested', systemClock);
  }

  it('refuses trees that repeat their objects, and names that would leave a directory', async () => {
    await assert.rejects(nested('empty', 'abcdefghij'.split(''), 9), /more than 50000 files/);
    await assert.rejects(nested('a/one', 'abcdefghij'.split(''), 4), /more than 256 MiB/);
    await assert.rejects(nested('empty', ['..'], 2), { reason: 'Refused', message: /"\.\."/ });
  });
});
