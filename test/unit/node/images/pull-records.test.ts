import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import { ImageManager, type PullPolicy } from '../../../../src/node/images/image-manager.js';
import { ManagedImages } from '../../../../src/node/images/managed-images.js';
import type { PeerImages } from '../../../../src/node/images/peer-images.js';
import { fingerprintsOf, type Credentials } from '../../../../src/node/images/pull-records.js';
import { FakeRuntime } from '../../../../src/node/runtime/fake/fake-runtime.js';
import type { Runtime } from '../../../../src/node/runtime/runtime.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

const IMAGE = 'registry.test/private:1';
const LOGIN = { username: 'me', password: 'secret', secretUid: 'uid-1' };

describe('a private image on a node', () => {
  const clock = new ManualClock();
  let directory: string;
  let runtime: FakeRuntime;
  let pulls: number;
  let owners = 0;
  let accepts: (password: string | undefined) => boolean;

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'pulls-'));
    runtime = new FakeRuntime({ clock, random: seededRandom(1) });
    pulls = 0;
    accepts = (password) => password === 'secret';
    (runtime as Runtime).pullImage = (reference, auth) => {
      pulls++;
      return accepts(auth?.password) ? Promise.resolve(runtime.addImage(reference)) : Promise.reject(new Error('401'));
    };
  });
  afterEach(() => rm(directory, { recursive: true }));

  /** Each time by an agent that has just started. */
  async function mayUse(
    auths: Credentials[],
    policy: PullPolicy = 'IfNotPresent',
    peers?: PeerImages,
  ): Promise<boolean> {
    const deps = {
      runtime,
      clock,
      log: silentLogger,
      managed: new ManagedImages(directory),
      ...(peers ? { peers } : {}),
    };
    const request = { reference: IMAGE, policy, auths, owner: String(++owners), event: () => undefined };
    return (await new ImageManager(deps).ensure(request)).ok;
  }

  it('needs no registry for the same login or the same Secret, and is refused to others', async () => {
    assert.equal(await mayUse([LOGIN]), true);
    assert.equal(await mayUse([{ ...LOGIN, secretUid: 'a copy' }]), true);
    assert.equal(await mayUse([{ ...LOGIN, password: 'rotated' }]), true);
    assert.equal(pulls, 1);
    assert.deepEqual([await mayUse([]), await mayUse([], 'Never')], [false, false]);
    assert.equal(await mayUse([{ username: 'me', password: 'guess', secretUid: 'other' }]), false);
  });

  it('is for everyone once the registry has given it without a login', async () => {
    accepts = () => true;
    await mayUse([LOGIN]);
    assert.deepEqual([await mayUse([]), await mayUse([]), pulls], [true, true, 2]);
  });

  it('stays for everyone if it was there before', async () => {
    runtime.addImage(IMAGE);
    assert.deepEqual([await mayUse([LOGIN], 'Always'), await mayUse([]), pulls], [true, true, 1]);
  });

  it('is not left open by an agent that died after the pull', async () => {
    const pull = runtime.pullImage.bind(runtime);
    const arrived = Promise.withResolvers<void>();
    runtime.pullImage = (reference) => (runtime.addImage(reference), arrived.resolve(), new Promise(() => undefined));
    void mayUse([LOGIN]);
    await arrived.promise;
    runtime.pullImage = pull;
    assert.deepEqual([await mayUse([]), await mayUse([LOGIN]), await mayUse([])], [false, true, false]);
  });

  it('comes from a peer only for credentials that the peer knows', async () => {
    const holder = new FakeRuntime({ clock, random: seededRandom(2) });
    const { id } = holder.addImage(IMAGE);
    const peers: PeerImages = {
      find: (reference) =>
        Promise.resolve({ reference, id, sizeBytes: 1, peers: ['b'], allowed: fingerprintsOf(LOGIN) }),
      open: () => holder.saveImage(IMAGE),
    };
    accepts = () => false;
    const results = [];
    for (const auths of [[], [LOGIN], []]) results.push(await mayUse(auths, 'IfNotPresent', peers));
    assert.deepEqual(results, [false, true, false]);
  });
});
