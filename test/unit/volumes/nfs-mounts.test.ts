import assert from 'node:assert/strict';
import { mkdir, mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../../src/base/log.js';
import { SharedMounts } from '../../../src/volumes/nfs/shared-mounts.js';
import { recordUse } from '../../../src/volumes/replicated/volume-users.js';
import { runOrThrow, systemCommand, type Command } from '../../../src/platform/host/command.js';
import { isMountPoint, removeTree, unmountBelow } from '../../../src/platform/host/mounts.js';
import { waiter } from '../../support/eventually.js';
import { clientAt } from '../../support/node-calls.js';

const until = waiter(8_000);

/** A tmpfs stands in for each NFS mount. Only the virtual machine's test has the kernel's client. */
describe('the hard NFS mounts of pods', () => {
  const PODS = ['running', 'deleted-served', 'deleted'];
  let dataDir: string;
  let mounts: SharedMounts | undefined;
  const directoryOf = (uid: string) => join(dataDir, 'pods', uid, 'volumes', 'kubernetes.io~claim', 'data');
  const mountOf = (uid: string) => join(directoryOf(uid), 'mount');

  before(function () {
    if (process.getuid?.() !== 0) this.skip();
  });

  beforeEach(async () => {
    dataDir = await mkdtemp(join(tmpdir(), 'skein-nfs-'));
    for (const uid of PODS) {
      await mkdir(mountOf(uid), { recursive: true });
      await runOrThrow(systemCommand, 'mount', ['-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', mountOf(uid)]);
      await recordUse(directoryOf(uid), `mounts-${process.pid}`, 'nfs-volume');
    }
  });

  afterEach(async () => {
    mounts?.close();
    await unmountBelow(dataDir);
    await removeTree(dataDir);
  });

  it('fail their requests only for a deleted pod whose server is silent, and stay mounted', async () => {
    const forced: string[] = [];
    const command: Command = {
      async run(program, args, options) {
        const target = args.at(-1) ?? '';
        if (program === 'stat' && target !== mountOf('deleted-served')) return { code: -1, stdout: '', stderr: '' };
        const result = await systemCommand.run(program, args, options);
        if (args.includes('--force')) forced.push(`${target} ${result.code}`);
        return result;
      },
    };
    const unexpected = () => Promise.reject(new Error('no node serves the volume'));
    const deps = { command, log: silentLogger, calls: clientAt(() => 0), takeOver: unexpected, kill: unexpected };
    const isOverdue = (uid: string) => uid !== 'running';
    mounts = new SharedMounts({ ...deps, isOverdue, isAllowed: () => true, serverOf: () => undefined }, 'a', dataDir);
    await mounts.sweep();
    await until(() => forced.length === 20);
    assert.deepEqual([...new Set(forced)], [`${mountOf('deleted')} 0`]);
    for (const uid of PODS) assert.equal(await isMountPoint(mountOf(uid)), true);
  });
});
