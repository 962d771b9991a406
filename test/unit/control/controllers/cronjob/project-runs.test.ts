import assert from 'node:assert/strict';
import { rfc3339 } from '../../../../../src/base/clock.js';
import { scheduledJobProblems } from '../../../../../src/api/problems/scheduled-jobs.js';
import { CRONJOBS, JOBS } from '../../../../../src/api/resource.js';
import { PROJECT_LABEL, STOPPED } from '../../../../../src/api/skein/compose-labels.js';
import { manualRun, runOf } from '../../../../../src/api/skein/scheduled-jobs.js';
import { cronJobController } from '../../../../../src/control/controllers/cronjob/controller.js';
import { harness, template, type Harness } from '../harness.js';

const MINUTE_MS = 60_000;

describe('the scheduled job of a project', () => {
  let h: Harness;
  const cronJob = () => h.client.get(CRONJOBS, 'ns', 'tick');
  const jobs = async () => (await h.client.list(JOBS)).items;
  const inState = async (state: string) => (await jobs()).filter((job) => runOf(job).state === state);
  const problems = async () =>
    scheduledJobProblems([await cronJob()], await jobs(), h.clock.nowMs()).map(({ rule }) => rule);
  async function patch(change: object): Promise<void> {
    await h.client.patch(CRONJOBS, 'ns', 'tick', 'merge', change);
    await h.clock.advance(2_000);
  }
  async function runNow(suffix: string): Promise<void> {
    await h.client.create(JOBS, manualRun(await cronJob(), suffix));
    await h.clock.advance(2_000);
  }
  async function end(type = 'Complete'): Promise<void> {
    const [job] = await inState('running');
    const conditions = [{ type, status: 'True', lastTransitionTime: rfc3339(h.clock.nowMs()) }];
    await h.client.updateStatus(JOBS, { ...job!, status: { conditions } });
    await h.clock.advance(2_000);
  }
  beforeEach(async () => {
    h = harness();
    await h.clock.advance(3_600_000 - (h.clock.nowMs() % 3_600_000) + MINUTE_MS);
    await h.run(cronJobController(h));
    const spec = {
      schedule: '@hourly',
      concurrencyPolicy: 'Forbid',
      startingDeadlineSeconds: 600,
      jobTemplate: { spec: { template: template() } },
    } as const;
    await h.client.create(CRONJOBS, {
      metadata: { namespace: 'ns', name: 'tick', labels: { [PROJECT_LABEL]: 'shop' } },
      spec,
    });
    await h.clock.advance(2_000);
  });
  afterEach(() => h.stop());

  it('has one run at a time, whoever starts it', async () => {
    await h.clock.advance(55 * MINUTE_MS);
    await runNow('a');
    await runNow('b');
    await h.clock.advance(5 * MINUTE_MS);
    const order: string[] = [];
    for (let running = await inState('running'); running.length > 0; running = await inState('running')) {
      order.push(running.map(({ metadata }) => metadata.name.replace(/\d+$/, 'scheduled')).join());
      await end();
    }
    assert.deepEqual(order, ['tick-run-a', 'tick-run-b', 'tick-scheduled']);
    assert.deepEqual(await problems(), []);
  });

  it('is a problem from a failed run until a good one', async () => {
    await runNow('a');
    await end('Failed');
    await runNow('b');
    assert.deepEqual(await problems(), ['ScheduledRunFailed']);
    await end();
    assert.deepEqual(await problems(), []);
  });

  it('misses a run behind one that hangs, until somebody makes up for it', async () => {
    await runNow('a');
    await h.clock.advance(65 * MINUTE_MS);
    assert.deepEqual(await problems(), []);
    await h.clock.advance(5 * MINUTE_MS);
    await end();
    assert.deepEqual([await problems(), await inState('running')], [['ScheduledRunMissed'], []]);
    await runNow('b');
    await end();
    assert.deepEqual(await problems(), []);
  });

  it('ends its run when it is stopped, and neither runs nor misses what was due meanwhile', async () => {
    await runNow('a');
    await patch({ metadata: { annotations: { [STOPPED]: '1' } }, spec: { suspend: true } });
    await h.clock.advance(121 * MINUTE_MS);
    await patch({ metadata: { annotations: { [STOPPED]: null } }, spec: { suspend: false } });
    assert.deepEqual([await jobs(), await problems()], [[], []]);
  });

  it('neither runs nor misses the past times of a new schedule', async () => {
    await h.clock.advance(30 * MINUTE_MS);
    await patch({ spec: { schedule: '5,30,40 * * * *' } });
    assert.deepEqual([await jobs(), await problems()], [[], []]);
    await h.clock.advance(10 * MINUTE_MS);
    assert.equal((await jobs()).length, 1);
  });
});
