import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { chainIds, choose } from '../../../../../src/node/runtime/containerd/manifests.js';
import { fullName, parseReference, shortName } from '../../../../../src/node/runtime/containerd/references.js';
import { findUser } from '../../../../../src/node/runtime/containerd/users.js';

describe('names of images in containerd', () => {
  it('are whole there, and short for people', () => {
    const digest = `sha256:${'a'.repeat(64)}`;
    const names = {
      busybox: 'docker.io/library/busybox:latest',
      'busybox:1.36': 'docker.io/library/busybox:1.36',
      'me/app': 'docker.io/me/app:latest',
      'localhost/app:1': 'localhost/app:1',
      'registry.example:5000/a/b:2': 'registry.example:5000/a/b:2',
      'registry.example:5000/a': 'registry.example:5000/a:latest',
      [`busybox:1@${digest}`]: `docker.io/library/busybox@${digest}`,
    };
    for (const [name, full] of Object.entries(names)) assert.equal(fullName(parseReference(name)), full);
    assert.deepEqual(['docker.io/library/busybox:1', 'docker.io/me/app:1', 'quay.io/a:1'].map(shortName), [
      'busybox:1',
      'me/app:1',
      'quay.io/a:1',
    ]);
  });
});

describe('what images say of themselves', () => {
  it('names the file systems of layers as containerd does', () => {
    // After the example in the OCI image specification's rule: sha256 of "BELOW ABOVE".
    const [a, b] = [`sha256:${'1'.repeat(64)}`, `sha256:${'2'.repeat(64)}`];
    assert.deepEqual(chainIds([a]), [a]);
    assert.deepEqual(chainIds([a, b]), [a, 'sha256:9932074217c35353d2e03a3f5a86549f7c67bfeb0ba53e23d69f4d4c8f7958f5']);
  });

  it('offers what this machine can run', () => {
    const one = (architecture: string, variant?: string) => ({
      mediaType: 'm',
      size: 1,
      digest: `${architecture}${variant ?? ''}`,
      platform: { os: 'linux', architecture, ...(variant === undefined ? {} : { variant }) },
    });
    const index = { manifests: [one('arm64', 'v8'), one('amd64'), one('amd64', 'v2')] };
    assert.equal(choose(index, { os: 'linux', architecture: 'amd64' })?.digest, 'amd64');
    const newer = { manifests: [one('amd64', 'v4'), one('amd64', 'v2'), one('amd64', 'v3')] };
    assert.equal(choose(newer, { os: 'linux', architecture: 'amd64' })?.digest, 'amd64v2');
    assert.equal(choose(index, { os: 'linux', architecture: 's390x' }), undefined);
  });
});

describe('users of an image', () => {
  let folder: string;
  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-users-'));
    const put = async (layer: string, file: string, text: string) => {
      await mkdir(join(folder, layer, 'etc'), { recursive: true });
      await writeFile(join(folder, layer, 'etc', file), text);
    };
    await put('below', 'passwd', 'root:x:0:0::/:\nold:x:5:5::/:\n');
    await put('above', 'passwd', 'root:x:0:0::/:\nweb:x:33:34::/:\n');
    await put('below', 'group', 'web:x:34:\nlogs:x:40:other,web\n');
    await mkdir(join(folder, 'odd'), { recursive: true });
    await symlink('/etc', join(folder, 'odd', 'etc'));
  });
  after(() => rm(folder, { recursive: true, force: true }));

  const find = (user: string, groups: readonly number[] = []) => {
    const lowerdir = `lowerdir=${join(folder, 'above')}:${join(folder, 'below')}`;
    return findUser([{ type: 'overlay', source: 'overlay', options: [lowerdir] }], user, groups);
  };

  it('are looked up in the topmost layer that has them', async () => {
    assert.deepEqual(await find('web'), { uid: 33, gid: 34, additionalGids: [34, 40] });
    await assert.rejects(find('old'), /unable to find user old: no matching entries in passwd file/);
  });

  it('may be numbers that nobody knows', async () => {
    assert.deepEqual(await find('1000', [7]), { uid: 1000, gid: 0, additionalGids: [0, 7] });
    assert.deepEqual(await find('1000:logs'), { uid: 1000, gid: 40, additionalGids: [40] });
    assert.deepEqual(await find(''), { uid: 0, gid: 0, additionalGids: [0] });
  });

  it('are found through symbolic links, which are resolved inside the image', async () => {
    const layer = join(folder, 'nix');
    await mkdir(join(layer, 'etc'), { recursive: true });
    await mkdir(join(layer, 'store'));
    await writeFile(join(layer, 'store/passwd'), 'nix:x:7:8::/:\nodd:x:9:none::/:\n');
    const mounts = [{ type: 'bind', source: layer, options: [] }];
    const linked = async (target: string, user = 'nix') => {
      await rm(join(layer, 'etc/passwd'), { force: true });
      await symlink(target, join(layer, 'etc/passwd'));
      return findUser(mounts, user, []);
    };
    for (const target of ['/store/passwd', '../store/passwd', '../../../../store/passwd']) {
      assert.equal((await linked(target)).uid, 7, target);
    }
    for (const target of ['passwd', '../../above/etc/passwd', join(folder, 'above/etc/passwd')]) {
      await assert.rejects(linked(target, 'web'), /unable to find user web/, target);
    }
    await assert.rejects(linked('/store/passwd', 'odd'), /ids must be in the range/);
    await assert.rejects(linked('/store/passwd', '4294967296'), /ids must be in the range/);
    await writeFile(join(layer, 'store/passwd'), Buffer.alloc(5 << 20));
    await assert.rejects(linked('/store/passwd'), /larger than 4 MiB/);
  });

  it('are not looked up outside of the image', async () => {
    const mounts = [{ type: 'bind', source: join(folder, 'odd'), options: [] }];
    await assert.rejects(findUser(mounts, 'root', []), /unable to find user root/);
  });
});
