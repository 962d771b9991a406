/** Which image `up` deploys while tags move, against the real API server. */
import assert from 'node:assert/strict';
import * as kinds from '../../../src/api/resource.js';
import { IMAGES_ANNOTATION } from '../../../src/compose/translate/names.js';
import { serviceOf, useStage } from './compose-stage.js';

const { NODES, PODS, STATEFULSETS } = kinds;
const digest = (digit: number) => `sha256:${String(digit).repeat(64)}`;

describe('the images of a Compose project', function () {
  this.timeout(120_000);
  const { stage, list, cli, must, effectOf, write } = useStage();
  const db = { image: 'db', volumes: ['data:/data'] };
  let newest: number;
  const imageOf = async (service: string) =>
    (await list(PODS)).find((one) => serviceOf(one) === service).spec.containers[0].image;

  before(() => stage.cluster.client.create(NODES, { metadata: { name: 'h1' } }));
  beforeEach(() => {
    newest = 1;
    // Each inspection runs on a machine that has to pull.
    stage.read = (image) => ({ id: `docker.io/library/db@${image.split('@')[1] ?? digest(newest)}`, settings: {} });
  });

  it('are pinned, and stay through a new service and down until somebody pulls', async () => {
    write({ db });
    await must('up');
    newest = 2;
    write({ db, worker: { image: 'db' } });
    assert.equal(await effectOf('up'), '+worker');
    await must('down');
    await must('up');
    assert.deepEqual([await imageOf('db'), await imageOf('worker')], [`db@${digest(1)}`, `db@${digest(1)}`]);
    await must('down');
    await must('pull');
    await must('up');
    assert.equal(await imageOf('db'), `db@${digest(2)}`);
  });

  it("stay through down if the project's data is in a path of a machine", async () => {
    write({ db: { image: 'db', volumes: ['/srv/rows:/data'] } }, {});
    await must('up --accept');
    newest = 2;
    for (const line of ['down', 'up']) await must(line);
    assert.equal(await imageOf('db'), `db@${digest(1)}`);
  });

  it('are pinned to what runs in a project that names tags, and no Job runs again for that', async () => {
    stage.read = () => ({ id: 'unknown', settings: {} });
    write({ db, job: { image: 'db', restart: 'no' } });
    await must('up');
    const { client } = stage.cluster;
    for (const kind of [STATEFULSETS, kinds.JOBS] as kinds.ResourceRef[]) {
      const [workload] = await list(kind);
      const record = { reference: 'db', isPinned: false, id: `docker.io/library/db@${digest(1)}`, settings: {} };
      const annotations = { [IMAGES_ANNOTATION]: JSON.stringify({ [serviceOf(workload)]: record }) };
      await client.patch(kind, stage.namespace, workload.metadata.name, 'merge', { metadata: { annotations } });
    }
    const [pod] = structuredClone(await list(PODS));
    pod.status.containerStatuses[0].imageID = `docker.io/library/db@${digest(2)}`;
    await client.updateStatus(PODS, pod);
    stage.read = (image) => ({ id: `docker.io/library/db@${image.split('@')[1] ?? digest(3)}`, settings: {} });
    assert.equal(await effectOf('up'), '-db +db');
    assert.equal(await imageOf('db'), `db@${digest(2)}`);
    assert.equal(await effectOf('up'), '');
  });

  it("are pinned by the engine's id if no registry has them, and follow the machine's tag at a pull", async () => {
    stage.read = (image, policy) =>
      policy === 'Always' ? 'ErrImagePull' : { id: image.split('@')[1] ?? digest(newest), settings: {} };
    write({ db });
    await must('up');
    newest = 2;
    assert.deepEqual([await effectOf('up'), await imageOf('db')], ['', `db@${digest(1)}`]);
    await must('up --pull');
    assert.equal(await imageOf('db'), `db@${digest(2)}`);
  });

  it('must be read before anything is deployed', async () => {
    stage.read = () => ({ id: digest(1) });
    write({ db });
    const { code, err } = await cli('up');
    assert.match(err, /^error: db: db cannot be read, so its VOLUMEs would not be kept: .*\nNothing was changed/m);
    assert.deepEqual([code, await list(STATEFULSETS)], [1, []]);
  });
});
