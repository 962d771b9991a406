/** How `skein up` and `down` protect data, against the real API server. The tests stand in for controllers and kubelets. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { IMAGE_INSPECTED, INSPECT_IMAGE } from '../../../src/api/skein/image-settings.js';
import {
  CONFIGMAPS,
  DEPLOYMENTS,
  EVENTS,
  NAMESPACES,
  NETWORKPOLICIES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PODS,
  STATEFULSETS,
} from '../../../src/api/resource.js';
import { systemClock, type Clock } from '../../../src/base/clock.js';
import { ONE_OFF_LABEL, ORIGIN_ANNOTATION, PROJECT_LABEL } from '../../../src/compose/translate/names.js';
import { startWithProjects, type ProjectsCluster } from './projects-cluster.js';
import { translated, type Json } from '../compose/project.js';
import { skein } from './terminal.js';

/** The `VOLUME`s by image. Other images cannot be read. */
const VOLUMES: Readonly<Record<string, string[]>> = { db: ['/rows'], plain: [], arm: [] };

describe('the data of a Compose project on an API server', function () {
  this.timeout(60_000);
  let cluster: ProjectsCluster;
  let dir: string;
  let namespace = '';
  let count = 0;
  let command = { meanwhile: answerInspections, laterMs: 0 };
  let passedMs = 0;
  /** Each pause of a command or its operation takes a second, in which the cluster does its work. */
  const clock: Clock = Object.assign(Object.create(systemClock), {
    monotonicMs: () => passedMs,
    nowMs: () => systemClock.nowMs() + command.laterMs,
    async sleep() {
      passedMs += 1_000;
      await command.meanwhile();
      await finishDeletions();
    },
  });
  before(async () => {
    cluster = await startWithProjects(clock);
    dir = mkdtempSync(join(tmpdir(), 'skein-up-'));
    const servers = `clusters: [{name: c, cluster: {server: "${cluster.url}"}}]`;
    writeFileSync(
      join(dir, 'admin.kubeconfig'),
      `${servers}\ncontexts: [{name: x, context: {cluster: c}}]\ncurrent-context: x\n`,
    );
  });
  beforeEach(async () => {
    namespace = `test-${++count}`;
    await cluster.client.create(NAMESPACES, { metadata: { name: namespace } });
  });
  afterEach(async () => {
    for (const { metadata } of (await cluster.client.list(NODES)).items)
      await cluster.client.delete(NODES, '', metadata.name!);
  });
  after(async () => {
    await cluster.stop();
    rmSync(dir, { recursive: true });
  });

  async function answerInspections(): Promise<void> {
    for (const pod of (await cluster.client.list(PODS, { namespace })).items) {
      if (!pod.metadata.annotations?.[INSPECT_IMAGE]) continue;
      const image = pod.spec?.containers[0]?.image ?? '';
      const wrongPlatform = image === 'arm' ? 'linux/arm64' : undefined;
      const settings = VOLUMES[image] && { Volumes: VOLUMES[image] };
      const message = JSON.stringify({ id: image, settings, wrongPlatform });
      const state = { waiting: { reason: IMAGE_INSPECTED, message } };
      const containerStatuses = [{ name: 'image', image, imageID: '', ready: false, restartCount: 0, state }];
      await cluster.client.updateStatus(PODS, { ...pod, status: { containerStatuses } });
    }
  }

  /** Stands in for the garbage collector. */
  async function finishDeletions(): Promise<void> {
    for (const kind of [DEPLOYMENTS, STATEFULSETS]) {
      for (const { metadata } of (await cluster.client.list(kind, { namespace })).items) {
        if (!metadata.deletionTimestamp) continue;
        await cluster.client.patch(kind, namespace, metadata.name!, 'merge', { metadata: { finalizers: null } });
      }
    }
  }

  function cli(line: string, compose = '', meanwhile = answerInspections, laterMs = 0) {
    writeFileSync(join(dir, 'compose.yaml'), compose);
    command = { meanwhile, laterMs };
    const args = [...line.split(' '), '-p', 'shop', '-n', namespace, '--project-directory', dir];
    return skein(args, { env: { SKEIN_DATA_DIR: dir }, clock });
  }

  /** The service `old` of these files: running, and without a record of its image. */
  async function runEarlier(image: string, services = `{old: {image: ${image}}}`): Promise<void> {
    await cluster.client.create(NODES, { metadata: { name: 'h1' } });
    const workload = translated(`services: ${services}`, {}, { namespace }).workload(services.slice(1).split(':')[0]!);
    for (const volume of workload.spec.template.spec.volumes ?? [])
      if (volume.name === 'old-anonymous') Object.assign(volume, { persistentVolumeClaim: undefined, emptyDir: {} });
    const kind = workload.kind === 'Deployment' ? DEPLOYMENTS : STATEFULSETS;
    const annotations = { [ORIGIN_ANNOTATION]: JSON.stringify({ directory: dir }) };
    await cluster.client.create(kind, { ...workload, metadata: { ...workload.metadata, annotations } });
    const { metadata, spec } = workload.spec.template;
    const wanted: Json = { metadata: { ...metadata, namespace, name: 'old' }, spec: { ...spec, nodeName: 'h1' } };
    const pod = await cluster.client.create(PODS, wanted);
    await cluster.client.updateStatus(PODS, { ...pod, status: { phase: 'Running' } });
  }
  const deployments = async () =>
    (await cluster.client.list(DEPLOYMENTS, { namespace })).items.map(({ metadata }) => metadata.name);

  it('stays in a running service that an image for another CPU would replace, unless the file names a platform', async () => {
    await runEarlier('plain');
    const pod = await cluster.client.get(PODS, namespace, 'old');
    const conditions = [{ type: 'Ready', status: 'True' }];
    await cluster.client.updateStatus(PODS, { ...pod, status: { phase: 'Running', conditions } });
    const before = await cluster.client.list(DEPLOYMENTS, { namespace });
    const refused = await cli('up --timeout 3s', 'services: {old: {image: arm}}');
    assert.match(refused.err, /^error: old: arm is for linux\/arm64, which h1 cannot run[^]*Nothing was changed/m);
    assert.deepEqual((await cluster.client.list(DEPLOYMENTS, { namespace })).items, before.items);
    const { err, out } = await cli('up --timeout 3s', 'services: {old: {image: arm, platform: linux/amd64}}');
    assert.match(err, /^Warning: old: arm is for linux\/arm64/m);
    assert.match(out, /update deployment\/old/);
  });

  for (const flag of ['--discard-container-data', '--volumes']) {
    it(`is deleted with its container by down ${flag}, but not by down`, async () => {
      await runEarlier('db');
      const { code, err } = await cli('down');
      assert.match(err, /^error: old: what it wrote to \/rows is only in its container.* --discard-container-data/);
      assert.deepEqual([code, await deployments()], [1, ['old']]);
      assert.deepEqual([(await cli(`down ${flag}`)).code, await deployments()], [0, []]);
    });
  }

  for (const line of ['restart --timeout 1ms', 'down', 'up --timeout 3s']) {
    it(`is not deleted with an anonymous volume of an earlier release by ${line}`, async () => {
      await runEarlier('plain', '{old: {image: plain, volumes: [/data], tmpfs: [/run]}}');
      const { code, err } = await cli(line, 'services: {new: {image: plain}}');
      assert.match(err, /^error: old: what it wrote to \/data is only in its container/);
      assert.equal(code, 1);
    });
  }

  for (const [what, compose] of [
    ['names', 'services: {old: {image: plain, volumes: ["data:/data"]}}\nvolumes: {data: {}}'],
    ['drops', 'services: {old: {image: plain}}'],
  ] as const) {
    it(`stays in its container if the file now ${what} an anonymous volume of an earlier release`, async () => {
      await runEarlier('plain', '{old: {image: plain, volumes: [/data]}}');
      const before = await cluster.client.list(DEPLOYMENTS, { namespace });
      const { err } = await cli('up --timeout 3s', compose);
      assert.match(err, /what it wrote to \/data is only in its container/);
      assert.deepEqual((await cluster.client.list(DEPLOYMENTS, { namespace })).items, before.items);
    });
  }

  it('is not deleted by up with a container whose changed image was not read', async () => {
    await runEarlier('db');
    const record = { old: { reference: 'plain', id: 'plain', settings: { Volumes: [] } } };
    const annotations = { 'compose.skein.dev/images': JSON.stringify(record) };
    await cluster.client.patch(DEPLOYMENTS, namespace, 'old', 'merge', { metadata: { annotations } });
    const { code, err } = await cli('up --timeout 3s --accept', 'services: {old: {image: db}}');
    assert.match(err, /^error: old: what it wrote to \/rows is only in its container/);
    assert.deepEqual([code, await deployments()], [1, ['old']]);
  });

  it('stays in a service of unknown files that these files do not have', async () => {
    await runEarlier('plain');
    const metadata = { annotations: { [ORIGIN_ANNOTATION]: null } };
    await cluster.client.patch(DEPLOYMENTS, namespace, 'old', 'merge', { metadata });
    assert.match((await cli('down', 'services: {new: {image: plain}}')).err, /old was deployed from other files/);
    assert.deepEqual(await deployments(), ['old']);
  });

  it('does not hold up down if the image has no VOLUME', async () => {
    await runEarlier('plain');
    assert.deepEqual(await cli('down'), { code: 0, out: 'deployment/old deleted\n', err: '' });
  });

  for (const [why, image, meanwhile] of [
    ['its machine cannot read the image', 'unreadable', answerInspections],
    ['its machine does not answer', 'db', () => Promise.resolve()],
  ] as const) {
    it(`is not deleted by down on a guess if ${why}`, async () => {
      await runEarlier(image);
      const { code, err } = await cli('down', '', meanwhile);
      assert.match(err, /^error: old: what it wrote to its image's VOLUMEs, if there are any, .* could not be read/);
      assert.deepEqual([code, await deployments()], [1, ['old']]);
      assert.deepEqual(
        [(await cli('down --discard-container-data', '', meanwhile)).code, await deployments()],
        [0, []],
      );
    });
  }

  for (const line of ['down', 'down --volumes', 'up --timeout 1ms --no-rollback']) {
    it(`is found on its machine after ${line} has removed a service of an earlier release`, async () => {
      const service = '{image: plain, volumes: ["/srv:/srv", "/etc/localtime:/etc/localtime:ro"]}';
      await cluster.client.create(NODES, { metadata: { name: 'h0' } });
      await runEarlier('plain', `{my_app: ${service}}`);
      await cli(line, 'services: {other: {image: plain}}');
      await cluster.client.delete(PODS, namespace, 'old', { gracePeriodSeconds: 0 });
      const again = () => cli('up --dry-run=server', `services: {my_app: ${service}}`);
      assert.match((await again()).err, /\/srv exists only on h1/);
      await cluster.client.delete(NODES, '', 'h1');
      assert.match((await again()).err, /its data is on the machine h1, which has left the cluster/);
    });
  }

  for (const [what, image, services] of [
    ['a renamed service', 'db', '{new: {image: db}}'],
    ['a renamed service whose image cannot be read', 'unreadable', '{new: {image: plain}}'],
    ['a service whose new image lacks the VOLUME', 'db', '{old: {image: plain}}'],
  ] as const) {
    it(`is not deleted with the container of ${what}`, async () => {
      await runEarlier(image);
      const { out, err } = await cli('up --timeout 3s', `services: ${services}`);
      assert.match(err, /^error: old: what it wrote to .* is only in its container/);
      assert.match(out, /^\w+: pulling \w+\n$/);
      const forced = await cli('up --timeout 1ms --discard-container-data', `services: ${services}`);
      assert.match(forced.out, /^(delete|update) deployment\/old$/m);
    });
  }

  it('does not hold up the renaming of a service without a VOLUME', async () => {
    await runEarlier('plain');
    assert.match((await cli('up --timeout 3s', 'services: {new: {image: plain}}')).out, /^delete deployment\/old$/m);
  });

  it('is looked for on its earlier machine after a move was rolled back', async () => {
    const on = (node: string) =>
      `services: {app: {image: x, volumes: ["/srv:/srv"], deploy: {placement: {constraints: [node.hostname == ${node}]}}}}`;
    await cli('up --timeout 1ms', on('h1'));
    assert.match((await cli('up --timeout 1ms --accept --rollback', on('h2'))).err, /The update was rolled back/);
    const { data } = await cluster.client.get(CONFIGMAPS, namespace, 'shop.machines');
    assert.deepEqual(JSON.parse(data?.['homes'] ?? ''), [{ service: 'app', paths: ['/srv'], nodes: ['h1'] }]);
  });

  it('is not cut off by the NetworkPolicy of a one-off container', async () => {
    const up = (networks: string) => cli('up --timeout 1ms --no-rollback', networks);
    const divided = 'services: {db: {image: x, networks: [back]}, web: {image: x}}\nnetworks: ';
    await up(`${divided}{back: {internal: true}}`);
    const labels = { [ONE_OFF_LABEL]: 'once' };
    const containers = [{ name: 'web', image: 'x' }];
    const metadata = { namespace, name: 'once', labels: { ...labels, [PROJECT_LABEL]: 'shop' } };
    await cluster.client.create(PODS, { metadata, spec: { containers } });
    const spec = { podSelector: {}, policyTypes: ['Ingress', 'Egress'] };
    await cluster.client.create<Json>(NETWORKPOLICIES, { metadata: { namespace, name: 'once.db', labels }, spec });
    const types = async () =>
      (await cluster.client.list<Json>(NETWORKPOLICIES, { namespace, labelSelector: ONE_OFF_LABEL })).items.map(
        (one) => one.spec.policyTypes,
      );
    await up(`${divided}{back: {internal: true}}`);
    assert.deepEqual(await types(), [['Ingress', 'Egress']]);
    await up(`${divided}{back: }`);
    assert.deepEqual(await types(), [['Ingress']]);
    await up('services: {db: {image: x}, web: {image: x}}');
    assert.deepEqual(await types(), [['Ingress']]);
    await cli('up --timeout 1ms --no-rollback --no-isolate', 'services: {db: {image: x}, web: {image: x}}');
    assert.deepEqual(await types(), []);
  });

  it("is inspected without deleting another command's pods, except those of an interrupted import", async () => {
    await cluster.client.create(NODES, { metadata: { name: 'h1' } });
    const marks = { namespace, labels: { [PROJECT_LABEL]: 'shop' }, annotations: { [INSPECT_IMAGE]: 'true' } };
    const containers = [{ name: 'image', image: 'plain' }];
    const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }];
    await cluster.client.create(PODS, { metadata: { ...marks, name: 'pull' }, spec: { containers } });
    await cluster.client.create(PODS, { metadata: { ...marks, name: 'import' }, spec: { containers, volumes } });
    const pods = async () =>
      (await cluster.client.list(PODS, { namespace })).items.map(({ metadata }) => metadata.name);
    assert.match((await cli('up --timeout 3s', 'services: {app: {image: plain}}')).out, /^app: pulling plain$/m);
    assert.deepEqual(await pods(), ['pull']);
    await cli('up --timeout 3s', 'services: {app: {image: plain}}', answerInspections, 2 * 3_600_000);
    assert.deepEqual(await pods(), []);
  });

  it('ends up long before its timeout when a claim is refused', async () => {
    let seconds = 0;
    async function refuse(): Promise<void> {
      if (++seconds > 1) return;
      const { metadata } = await cluster.client.get(PERSISTENTVOLUMECLAIMS, namespace, 'data');
      await cluster.client.create(EVENTS, {
        metadata: { namespace, name: 'refusal' },
        involvedObject: { kind: 'PersistentVolumeClaim', namespace, name: 'data', uid: metadata.uid! },
        type: 'Warning',
        reason: 'ProvisioningFailed',
        message: 'no btrfs',
      });
    }
    const { code, out, err } = await cli(
      'up',
      'services: {db: {image: x, volumes: ["data:/d"]}}\nvolumes: {data: }',
      refuse,
    );
    assert.match(out, /^volume data: no btrfs$/m);
    assert.match(
      err,
      /^Warning: unlike in Docker,\n(?: {4}.*\n)+error: the volume data cannot be made: no btrfs; set size or storage_class/,
    );
    assert.deepEqual([code, seconds], [1, 9]);
  });
});
