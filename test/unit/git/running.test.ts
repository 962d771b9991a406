import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ORIGIN_ANNOTATION, SERVICE_LABEL, STOPPED } from '../../../src/api/skein/compose-labels.js';
import { departureOf, servicesLeftBy } from '../../../src/api/skein/git-running.js';
import type { GitDeployment } from '../../../src/api/skein/git-sources.js';
import { RunProcess } from '../../../src/git/runner/crashes.js';

describe('what runs of a project from Git', () => {
  const common = { namespace: 'shop', branch: 'main', subject: '', sinceMs: 0, sync: 0 };
  const deployment: GitDeployment = { ...common, commit: 'new', digest: 'of new', result: 'Deployed', history: [] };
  const workload = (service: string, origin: object, more = {}, kind = 'Deployment') => ({
    kind,
    metadata: {
      labels: { [SERVICE_LABEL]: service },
      annotations: { [ORIGIN_ANNOTATION]: JSON.stringify(origin), ...more },
    },
  });
  const from = (id: string) => ({ directory: '/git/shop', commit: { id, inputs: `of ${id}` } });
  const stateOf = (own: Partial<GitDeployment>, ...workloads: ReturnType<typeof workload>[]) => {
    const found = departureOf({ ...deployment, ...own }, workloads);
    return found && `${found.state} ${found.commit}`;
  };

  it('is read from its workloads', () => {
    assert.equal(stateOf({}, workload('web', from('new')), workload('seed', from('old'), {}, 'Job')), undefined);
    assert.equal(stateOf({}, workload('web', from('old'))), 'RolledBack old');
    assert.equal(stateOf({}, workload('web', from('new'), { [STOPPED]: '1' })), 'Stopped new');
    assert.equal(stateOf({}, workload('web', { directory: '/home/ann/shop' })), 'Changed undefined');
    assert.equal(stateOf({}), 'Down undefined');
  });

  it('does not count the services that the deployment left alone', () => {
    const workloads = [workload('web', from('new')), workload('tools', { directory: '/home/ann/shop' })];
    assert.equal(stateOf({ left: servicesLeftBy('of new', workloads) }, ...workloads), undefined);
  });

  it('is what the runner of an earlier release says, which noted no commit', () => {
    assert.equal(stateOf({ history: undefined }, workload('web', { directory: '/git/shop' })), undefined);
  });
});

describe("the process of a runner's run", () => {
  let folder = '';
  beforeEach(() => (folder = mkdtempSync(join(tmpdir(), 'skein-run-'))));
  afterEach(() => rmSync(folder, { recursive: true }));
  function processThat(ending: string): RunProcess {
    const script = `const flag = process.argv[2] ?? 'run'; require('fs').appendFileSync(__dirname + '/log', flag + ' '); if (flag === 'run') ${ending};`;
    writeFileSync(join(folder, 'run.cjs'), script);
    return new RunProcess([join(folder, 'run.cjs')], join(folder, 'running'));
  }
  const log = () => readFileSync(join(folder, 'log'), 'utf8');

  it('has its kill recorded', async () => {
    const child = processThat('process.kill(process.pid, "SIGKILL")');
    await child.run();
    assert.deepEqual([log(), child.wasKilled], ['run --after-crash ', false]);
  });

  it('leaves a note for the next container, in case the kernel kills both processes', async () => {
    // The copy stands for the volume as it is at the moment of such a kill.
    await processThat('require("fs").cpSync(process.env.TMPDIR, __dirname + "/left", { recursive: true })').run();
    const next = new RunProcess([join(folder, 'run.cjs')], join(folder, 'left'));
    assert.ok(next.wasKilled);
    await next.run();
    assert.deepEqual([log(), next.wasKilled], ['run --after-crash ', false]);
  });
});
