import assert from 'node:assert/strict';
import { backupId, backupsIn, candidates, parseManifest, timeOfBackup } from '../../../../src/api/backups/catalog.js';
import { checkCredentials, hostKeyIn, locationOf } from '../../../../src/api/backups/target.js';
import { s3KeysIn } from '../../../../src/cli/backups/target-flags.js';
import { accessTo } from '../../../../src/features/backups/node/restic.js';

const hostKey = `ssh-ed25519 ${'A'.repeat(68)}`;

describe('a backup target', () => {
  it("is written as restic's --repo", () => {
    const sftp = (url: string) => Object.values(locationOf({ url, hostKey })).slice(1, 5);
    assert.deepEqual(sftp('sftp:me@host:/srv/backups'), ['me', 'host', 22, '/srv/backups']);
    assert.deepEqual(sftp('sftp://u1-sub2@box.example:23/backups'), ['u1-sub2', 'box.example', 23, 'backups']);
    assert.deepEqual(sftp('sftp://me@[fd00::1]:2222//srv'), ['me', 'fd00::1', 2222, '/srv']);
    for (const url of [
      's3:s3.example.com/bucket',
      's3:https://s3.example.com:9000/bucket/a/b',
      's3:http://[fd00::1]/b',
    ])
      assert.deepEqual(locationOf({ url }), { type: 's3', url });
  });

  it('may say where the name of the bucket goes', () => {
    const credentials = { passphrase: 'p', accessKeyId: 'a', secretAccessKey: 's' };
    assert.deepEqual(accessTo({ url: 's3:host/bucket?bucket-lookup=dns' }, credentials).args, [
      '--repo=s3:host/bucket',
      '--option=s3.bucket-lookup=dns',
    ]);
    for (const url of ['s3:host/bucket?bucket-lookup=other', 'sftp:me@host:/a?bucket-lookup=dns'])
      assert.throws(() => locationOf({ url, hostKey }), /the target must be/);
  });

  it('is refused if ssh or restic could read anything else into it, and the error does not repeat it', () => {
    for (const url of [
      'sftp:-oProxyCommand=x@host:/a',
      'sftp:me@-oProxyCommand=x:/a',
      'sftp:me@host -v:/a',
      "sftp:me'@host:/a",
      'sftp:me@host:/a\n',
      'sftp:me@host:../a',
      'sftp:host:/a',
      'sftp://me:hunter2@host/a',
      'sftp://me@host:99999/a',
      's3:https://key:hunter2@host/bucket',
      's3:https://host',
      'rclone:remote:a',
      '/etc',
      `s3:host/${'a'.repeat(2000)}`,
    ])
      assert.throws(() => locationOf({ url, hostKey }), /^(?!.*hunter2).*the target must be/, url);
  });

  it('needs a pinned host key, from a .pub file or ssh-keyscan', () => {
    assert.throws(() => locationOf({ url: 'sftp:me@host:a' }), /needs the server's public host key/);
    assert.equal(hostKeyIn(`${hostKey} root@host\r\n`), hostKey);
    assert.equal(hostKeyIn(`# host:22 SSH-2.0\n[host]:23 ${hostKey}\n`), hostKey);
    for (const text of ['', `@revoked ${hostKey}`, `@cert-authority * ${hostKey}`, `# ${hostKey}`])
      assert.throws(() => hostKeyIn(text), /must be a public key/);
  });

  it('needs credentials of its own, which never become arguments', () => {
    const url = 's3:host/bucket';
    assert.throws(() => checkCredentials({ type: 's3', url }, { passphrase: 'p' }), /lack accessKeyId/);
    const credentials = {
      passphrase: 'hidden-1',
      accessKeyId: 'hidden-2',
      secretAccessKey: 'hidden-3',
      sshKey: 'hidden-4',
    };
    assert.throws(() => accessTo({ url }, { ...credentials, passphrase: 'a\nPATH=/' }), /must be one line/);
    for (const place of [{ url }, { url: 'sftp:me@host:a', hostKey }])
      assert.doesNotMatch(accessTo(place, credentials).args.join(' '), /hidden/);
  });

  it('takes S3 keys from an environment file or an AWS credentials file', () => {
    const keys = { accessKeyId: 'id', secretAccessKey: 'a/b+c=' };
    assert.deepEqual(s3KeysIn('export AWS_ACCESS_KEY_ID="id"\r\nAWS_SECRET_ACCESS_KEY=a/b+c= # main\r\n'), keys);
    assert.deepEqual(s3KeysIn('[default]\naws_access_key_id = id\naws_secret_access_key = a/b+c=\n'), keys);
    assert.throws(() => s3KeysIn('[a]\naws_access_key_id=1\n[b]\naws_access_key_id=2'), /more than once/);
  });
});

describe('the backups in a repository', () => {
  const [early, late] = [backupId(0, 'a'), backupId(1000, 'b')];
  const snapshot = (id: string, backup: string, cluster: string, ...tags: string[]) => ({
    id,
    tags: [`backup=${backup}`, `cluster=${cluster}`, 'schedule=s', ...tags],
  });

  it('are complete only with a manifest that says so, and all their parts', () => {
    const part = snapshot('p', early, 'c', 'part');
    const isComplete = (...snapshots: (typeof part)[]) => backupsIn(snapshots).map(({ complete }) => complete);
    assert.deepEqual(isComplete(part, snapshot('m', early, 'c', 'complete', 'parts=1')), [true]);
    assert.deepEqual(isComplete(part, snapshot('m', early, 'c', 'complete', 'parts=2')), [false]);
    assert.deepEqual(isComplete(part, snapshot('m', early, 'c', 'incomplete', 'parts=1')), [false]);
    assert.deepEqual(isComplete(part), [false]);
    assert.deepEqual(isComplete({ id: 'foreign', tags: ['backup=home'] }), []);
    assert.equal(timeOfBackup(late), 1000);
  });

  it('are not chosen among several foreign clusters', () => {
    const backups = backupsIn([
      snapshot('1', early, 'a', 'complete', 'parts=0'),
      snapshot('2', late, 'b', 'complete', 'parts=0'),
    ]);
    assert.throws(() => candidates(backups, undefined), /several clusters/);
    assert.equal(candidates(backups, undefined, 'a')[0]?.id, early);
    assert.equal(candidates(backups, late, 'a')[0]?.id, late);
    assert.throws(() => candidates(backups, 'other'), /no backup other/);
  });

  it('have a manifest that is checked', () => {
    const manifest = { format: 1, id: early, cluster: 'c', schedule: 's', namespaces: [], volumes: [], problems: [] };
    assert.deepEqual(parseManifest(JSON.stringify(manifest)), manifest);
    const images = { snapshot: '--help', file: 'a', sha256: '', bytes: 1 };
    for (const text of [
      '',
      'null',
      JSON.stringify({ ...manifest, images }),
      JSON.stringify({ ...manifest, format: 2 }),
    ])
      assert.throws(() => parseManifest(text), { code: 'ERR_BACKUP' });
  });
});
