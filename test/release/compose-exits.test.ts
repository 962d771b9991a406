/** Variables without values, and services that exit, as Docker Compose treats them. */
import assert from 'node:assert/strict';
import { useCluster } from '../e2e/harness/cluster.js';
import { useProject } from '../e2e/harness/compose.js';
import { eventually } from '../support/eventually.js';

const BUSYBOX = { image: 'busybox:skein', init: true };

describe('Compose services with missing values and early ends', function () {
  this.timeout(180_000);
  const cluster = useCluster(1);
  const project = useProject(cluster);
  const write = (name: string, services: object, more = {}) =>
    project.write({ 'compose.yaml': JSON.stringify({ name, services }), ...more });

  it("take -e NAME from .env, and lose the image's variable to a name without a value", async () => {
    const app = { build: '.', init: true, command: 'sleep 9999', environment: ['COLOUR'] };
    await write(
      'values',
      { app },
      { '.env': 'STAGE=live\n', Dockerfile: 'FROM busybox:skein\nENV COLOUR=green SIZE=9\n' },
    );
    await project.must('up', '-d');
    const show = ['-e', 'STAGE', '-e', 'SIZE', 'app', 'sh', '-c', 'echo $STAGE ${COLOUR-unset} ${SIZE-unset}'];
    assert.equal((await project.must('run', '--rm', '-T', ...show)).stdout, 'live unset 9\n');
    assert.equal((await project.must('exec', '-T', ...show)).stdout, 'live unset unset\n');
  });

  for (const [name, script, restart, error] of [
    ['failing', 'sleep 1; exit 3', undefined, /store: it exited with 3/],
    ['looping', 'sleep 1; exit 3', 'always', /store: (timed out|it exited with 3)/],
    ['ending', 'sleep 1', undefined, /store: it exited with 0, but shop needs it to be healthy/],
  ] as const)
    it(`do not start after a dependency that is ${name}`, async () => {
      const shop = { ...BUSYBOX, command: 'sleep 9999', depends_on: { store: { condition: 'service_healthy' } } };
      await write(name, { store: { ...BUSYBOX, command: ['sh', '-c', script], restart }, shop });
      const { code, stdout, stderr } = await project.skein('up', '-d', '--timeout', '25s');
      assert.equal(code, 1, stdout);
      assert.match(stderr, error);
      assert.doesNotMatch(stdout, /shop: (starting|\d)/);
    });

  it('stay stopped after a failure without restart, until the next up', async () => {
    const command = ['sh', '-c', 'until [ -e /go ]; do sleep 1; done; exit 3'];
    await write('script', { app: { ...BUSYBOX, command } });
    await project.must('up', '-d');
    await project.must('exec', '-T', 'app', 'touch', '/go');
    const state = async () => (await project.must('ps', '--all')).stdout;
    await eventually('it has stopped', 30_000, async () => /Exited \(3\)/.test(await state()));
    await project.must('up', '-d');
    assert.match(await state(), /\bUp /);
  });
});
