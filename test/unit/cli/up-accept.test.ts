import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { CONFIGMAPS, PERSISTENTVOLUMECLAIMS } from '../../../src/api/resource.js';
import { useStage } from './compose-stage.js';

const web = { image: 'web:1', restart: 'always' };

const VOLUMES = { memory: { driver_opts: { type: 'tmpfs', device: 'tmpfs' } } };

/** A service, and networks, with one warning of that kind. */
const RISKS: readonly (readonly [title: string, kind: string, service: object, networks?: object])[] = [
  ['a tmpfs volume that mounts cannot share', 'data', { volumes: ['memory:/one', 'memory:/two'] }],
  ["a backup of Docker's directory", 'data', { volumes: ['/var/lib/docker/volumes:/volumes:ro'] }],
  ["the machine's Docker socket", 'exposure', { volumes: ['/var/run/docker.sock:/var/run/docker.sock'] }],
  ['a log that should not be kept', 'exposure', { logging: { driver: 'none' } }],
  [
    'containers that should not reach each other',
    'exposure',
    { networks: ['local'], ports: ['8080:80'] },
    { local: { driver_opts: { 'com.docker.network.bridge.enable_icc': 'false' } } },
  ],
];

describe('a warning about data or exposure', function () {
  this.timeout(60_000);
  const { stage, list, running, cli, must, write } = useStage();

  for (const [title, kind, service, networks] of RISKS)
    it(`stops a deployment until it is accepted: ${title}`, async () => {
      write({ web: { ...web, ...service }, task: { ...web, depends_on: ['web'] } }, VOLUMES, 'a', networks);
      for (const command of ['up', 'up web', 'run -d task']) {
        const { code, err } = await cli(command);
        assert.equal(code, 1);
        assert.match(err, new RegExp(`Warning about ${kind}: [^]*Nothing was changed.*--accept`));
      }
      assert.deepEqual(stage.history, []);
      await must('up --dry-run=server');
      await must('up --accept');
      assert.deepEqual(await running(), ['task', 'web']);
    });

  it('is remembered beyond down, but not for another service, and without its text', async () => {
    const quiet = { ...web, logging: { driver: 'none' } };
    write({ web: quiet });
    await must('up --accept');
    await must('down');
    write({ first: web, web: quiet });
    await must('up');
    write({ web: quiet, other: quiet });
    assert.equal((await cli('up')).code, 1);
    const record = (await list(CONFIGMAPS)).find(({ metadata }) => metadata.name === 'shop.accepted');
    assert.match(Object.entries(record.data).join(), /^[0-9a-f]{10},[\d:TZ-]+$/);
  });

  it('stops an update that leaves a volume behind', async () => {
    write({ web: { ...web, volumes: ['data:/data'] } });
    await must('up');
    await stage.cluster.client.patch(PERSISTENTVOLUMECLAIMS, stage.namespace, 'data', 'merge', {
      spec: { volumeName: 'pv' },
    });
    write({ web: { ...web, volumes: ['dta:/data'] } }, { dta: {} });
    assert.match((await cli('up')).err, /Warning about data: .*no longer mounts the volume data[^]*--accept/);
    assert.deepEqual(stage.history, ['+web']);
  });

  it('is not needed for an ordinary project', async () => {
    const volumes = ['data:/data', './uploads:/uploads', '/etc/localtime:/etc/localtime:ro', '/cache'];
    write({ web: { ...web, volumes, ports: ['80:80'], logging: { options: { 'max-size': '1m' } } } });
    assert.doesNotMatch(await must('up'), /Warning about/);
  });

  it('is printed only by the code that asks for its acceptance', () => {
    const printing = ['src/compose', 'src/cli/compose', 'src/git']
      .flatMap((folder) => readdirSync(folder, { recursive: true, encoding: 'utf8' }).map((one) => join(folder, one)))
      .filter((path) => path.endsWith('.ts') && /Warning about|` about \$/.test(readFileSync(path, 'utf8')));
    // A rewind prints them above its own question.
    assert.deepEqual(printing.sort(), ['src/compose/deploy/commands/rewind.ts', 'src/compose/warnings.ts']);
  });
});
