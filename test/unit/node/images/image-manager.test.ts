import assert from 'node:assert/strict';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import { ImageManager, type ImageRequest } from '../../../../src/node/images/image-manager.js';
import { imageHandlers } from '../../../../src/node/images/image-server.js';
import { HttpPeerImages, type PeerImages } from '../../../../src/node/images/peer-images.js';
import { MAX_WAIT_MS } from '../../../../src/node/images/pull-slots.js';
import { FakeRuntime } from '../../../../src/node/runtime/fake/fake-runtime.js';
import { RuntimeError } from '../../../../src/node/runtime/runtime.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { clientAt, PEER, portOf, serveMethods, workerNamed } from '../../../support/node-calls.js';

function setup(options: { images?: string[]; registry?: string[]; peers?: PeerImages } = {}) {
  const clock = new ManualClock();
  const { peers, ...fake } = options;
  const runtime = new FakeRuntime({ clock, random: seededRandom(1) }, fake);
  const manager = new ImageManager({ runtime, clock, log: silentLogger, ...(peers ? { peers } : {}) });
  const events: string[] = [];
  const request = (reference: string, policy: ImageRequest['policy'] = 'IfNotPresent'): ImageRequest => ({
    reference,
    policy,
    owner: 'uid-1',
    event: (type, reason, message) => events.push(`${type} ${reason} ${message}`),
  });
  return { clock, runtime, manager, events, request };
}

describe('image manager', () => {
  it('uses a present image without a pull', async () => {
    const { manager, request, events } = setup({ images: ['busybox:latest'] });
    assert.equal((await manager.ensure(request('busybox'))).ok, true);
    assert.deepEqual(events, ['Normal Pulled Container image "busybox" already present on machine']);
  });

  it('pulls a missing image and says so', async () => {
    const { manager, request, events } = setup({ registry: ['web:1'] });
    const result = await manager.ensure(request('web:1'));
    assert.equal(result.ok, true);
    assert.equal(events[0], 'Normal Pulling Pulling image "web:1"');
    assert.match(events[1] ?? '', /^Normal Pulled Successfully pulled image "web:1" in \S+ \(\S+ including waiting\)/);
  });

  it('lets another namespace pull while the pulls of one namespace never end', async () => {
    const { manager, request, runtime, clock } = setup({ registry: ['web:1'] });
    const pull = runtime.pullImage.bind(runtime);
    const started: string[] = [];
    runtime.pullImage = (reference) => {
      started.push(reference);
      return reference === 'web:1' ? pull(reference) : new Promise(() => undefined);
    };
    for (const image of ['slow:1', 'slow:2', 'slow:3', 'slow:4', 'web:1']) {
      void manager.ensure({ ...request(image), namespace: 'slow' });
    }
    const other = manager.ensure({ ...request('web:1'), namespace: 'other' });
    await clock.advance(1_000);
    assert.deepEqual(started, ['slow:1', 'slow:2', 'slow:3']);
    await clock.advance(10 * MAX_WAIT_MS);
    assert.deepEqual(started, ['slow:1', 'slow:2', 'slow:3', 'web:1']);
    assert.equal((await other).ok, true);
  });

  it("finds a pinned image by the engine's id, and never takes another of its tag", async () => {
    const { manager, request, runtime } = setup({ images: ['web:1'], registry: ['new:1'] });
    const idOf = async (reference: string) => {
      const result = await manager.ensure(request(reference));
      return result.ok ? result.image.id : result.reason;
    };
    const { id } = runtime.addImage('earlier:1');
    assert.equal(await idOf(`web:1@${id}`), id);
    const other = `sha256:${'a'.repeat(64)}`;
    assert.deepEqual([await idOf(`web:1@${other}`), await idOf(`new:1@${other}`)], ['ErrImagePull', 'ErrImagePull']);
    const pulled = await idOf('new:1');
    await runtime.removeImage(pulled);
    assert.equal(await idOf(`new:1@${pulled}`), pulled);
  });

  it('never pulls with policy Never', async () => {
    const { manager, request } = setup();
    const result = await manager.ensure(request('web:1', 'Never'));
    assert.equal(!result.ok && result.reason, 'ErrImageNeverPull');
    assert.equal(!result.ok && result.message, 'Container image "web:1" is not present with pull policy of Never');
  });

  it('pulls with policy Always even when the image is there', async () => {
    const { manager, request } = setup({ images: ['web:1'], registry: [] });
    const result = await manager.ensure(request('web:1', 'Always'));
    assert.equal(!result.ok && result.reason, 'ErrImagePull');
  });

  it('refuses what is no image name', async () => {
    const { manager, request } = setup();
    const result = await manager.ensure(request('Web'));
    assert.equal(!result.ok && result.reason, 'InvalidImageName');
  });

  it('says of a name that only the engine refuses what is wrong, without the words around it', async () => {
    const { manager, request, runtime } = setup();
    const why = 'invalid reference format: repository name must be lowercase';
    runtime.imageStatus = () => Promise.reject(new Error(`no such image: UPPER/x:1: ${why}`));
    const result = await manager.ensure(request('UPPER/x:1'));
    assert.equal(
      !result.ok && result.message,
      `Failed to apply default image tag "UPPER/x:1": couldn't parse image name "UPPER/x:1": ${why}`,
    );
  });

  it('backs off after a failure, longer after each, and tries again when the time is over', async () => {
    const { manager, request, clock, runtime } = setup({ registry: [] });
    const reasons: string[] = [];
    const ensure = async () => {
      const result = await manager.ensure(request('web:1'));
      reasons.push(result.ok ? 'ok' : result.reason);
      return result;
    };
    const first = await ensure();
    assert.equal(!first.ok && first.retryAfterMs, 10_000);
    const second = await ensure();
    assert.match(second.ok ? '' : second.message, /^Back-off pulling image "web:1"/);
    await clock.advance(10_000);
    const third = await ensure();
    assert.equal(!third.ok && third.retryAfterMs, 20_000);
    await clock.advance(20_000);
    runtime.addImage('web:1');
    await ensure();
    assert.deepEqual(reasons, ['ErrImagePull', 'ImagePullBackOff', 'ErrImagePull', 'ok']);
  });

  it('makes one transfer for all that want the image at once', async () => {
    const { manager, request, runtime } = setup();
    runtime.fail('pullImage', new RuntimeError('ERR_IMAGE_PULL', 'only one may fail'));
    const results = await Promise.all([1, 2, 3].map(() => manager.ensure(request('web:1'))));
    assert.deepEqual(
      results.map((result) => !result.ok && result.message),
      ['only one', 'only one', 'only one'].map((text) => `rpc error: code = Unknown desc = ${text} may fail`),
    );
  });

  it('tries every credential that fits', async () => {
    const { manager, request, runtime } = setup();
    runtime.fail('pullImage', new RuntimeError('ERR_IMAGE_PULL', 'denied'), new RuntimeError('ERR_IMAGE_PULL', 'too'));
    const auths = ['a', 'b', 'c'].map((username) => ({ username, password: '' }));
    assert.equal((await manager.ensure({ ...request('web:1'), auths })).ok, true);
    runtime.fail('pullImage', new RuntimeError('ERR_IMAGE_PULL', 'denied'), new RuntimeError('ERR_IMAGE_PULL', 'too'));
    const result = await manager.ensure({ ...request('web:2'), auths: auths.slice(1) });
    assert.equal(!result.ok && result.message, 'rpc error: code = Unknown desc = [denied, too]');
  });

  it('replaces an image that is for other machines, and keeps it where there is no other', async () => {
    const { manager, request, events, runtime } = setup({ registry: ['web:1'] });
    const foreign = { platform: 'linux/s390x', foreign: true };
    for (const name of ['web:1', 'web:2']) Object.assign(runtime.addImage(name), foreign);
    const first = await manager.ensure(request('web:1'));
    assert.equal(first.ok && first.image.foreign, undefined);
    const second = await manager.ensure(request('web:2'));
    assert.equal(second.ok && second.image.foreign, true);
    const text = 'Container image "web:2" is for linux/s390x, and none for this node is available';
    assert.equal(events.at(-1), `Warning ForeignImage ${text}`);
  });
});

describe('images of peers', () => {
  async function withPeer(
    test: (peers: HttpPeerImages) => Promise<void>,
    image = 'docker.io/library/web:1',
    platform = 'linux/amd64',
    cannotBeSaved = false,
    { allowed, isTrusted }: { allowed?: readonly string[] | undefined; isTrusted: boolean } = { isTrusted: true },
  ): Promise<void> {
    const peer = setup();
    Object.assign(peer.runtime.addImage(image), { platform, cannotBeSaved });
    const handlers = imageHandlers(peer.runtime, () => Promise.resolve(allowed));
    const http = await serveMethods(handlers, () => (isTrusted ? PEER : workerNamed('w1')));
    const calls = clientAt((name) => (name === 'dead' ? 1 : portOf(http)));
    const client = { peers: () => ['dead', 'node-1'], calls, platform: 'linux/amd64' };
    try {
      await test(new HttpPeerImages(client, { random: seededRandom(1), log: silentLogger }));
    } finally {
      http.close();
      http.closeAllConnections();
    }
  }

  it('brings an image by its digest, and knows it from then on', () =>
    withPeer(
      async (peers) => {
        const pinned = `web@sha256:${'a'.repeat(64)}`;
        const { manager, request, runtime } = setup({ registry: [], peers });
        assert.equal((await manager.ensure(request(pinned))).ok, true);
        assert.ok(await runtime.imageStatus(pinned));
      },
      `docker.io/library/web@sha256:${'a'.repeat(64)}`,
    ));

  for (const [caller, isTrusted, allowed, isGiven] of [
    ['a peer', true, ['fingerprint'], true],
    ['a worker', false, ['fingerprint'], false],
    ['a worker', false, [], false],
    ['a worker', false, undefined, true],
  ] as const) {
    const reference = 'docker.io/library/web:1';
    it(`${isGiven ? 'gives' : 'does not give'} ${caller} an image that is for ${JSON.stringify(allowed) ?? 'everyone'}`, () =>
      withPeer(
        async (peers) => {
          assert.equal((await peers.find(reference)) !== undefined, isGiven);
          const archive = peers.open({ reference, id: '', sizeBytes: 0, peers: ['node-1'] });
          await (isGiven ? archive : assert.rejects(archive, /status 404/));
        },
        reference,
        'linux/amd64',
        false,
        { allowed, isTrusted },
      ));
  }

  it('leaves images for other machines where they are', () =>
    withPeer(
      async (peers) => {
        assert.equal(await peers.find('docker.io/library/web:1'), undefined);
      },
      'docker.io/library/web:1',
      'linux/s390x',
    ));

  it("does not offer an image that the peer's runtime cannot export", () =>
    withPeer(
      async (peers) => assert.equal(await peers.find('docker.io/library/web:1'), undefined),
      'docker.io/library/web:1',
      'linux/amd64',
      true,
    ));

  it('brings an image from a peer instead of a registry', () =>
    withPeer(async (peers) => {
      const { manager, request } = setup({ registry: [], peers });
      assert.equal((await manager.ensure(request('web:1'))).ok, true);
    }));

  it('asks the registry for what no peer has', () =>
    withPeer(async (peers) => {
      const { manager, request } = setup({ registry: ['other:1'], peers });
      assert.equal((await manager.ensure(request('other:1'))).ok, true);
      const missing = await manager.ensure(request('third:1'));
      assert.equal(!missing.ok && missing.reason, 'ErrImagePull');
    }));
});
