/** With an ordinary Compose file, neither a restart nor an update loses what a service has written. */
import assert from 'node:assert/strict';
import { useCluster } from './harness/cluster.js';
import { useProject } from './harness/compose.js';

const COMMON = { image: 'busybox:skein', restart: 'always', stop_grace_period: '0s' };

describe('a Compose project with default settings', function () {
  this.timeout(240_000);
  const cluster = useCluster(1, { problems: [] });
  const project = useProject(cluster);
  const inside = async (service: string, script: string) =>
    (await project.must('exec', service, 'sh', '-c', script)).stdout;
  async function failedUp(): Promise<string> {
    const { code, stdout, stderr } = await project.skein('up', '--timeout', '1m');
    assert.equal(code, 1, stdout + stderr);
    return stderr;
  }

  describe('whose service writes to files of the project', () => {
    const compose = (data: unknown = './data:/data') => {
      const app = { ...COMMON, user: '1000:1000', command: 'sleep 9999', volumes: [data, './app.db:/var/app.db'] };
      return JSON.stringify({ name: 'notes', services: { app } });
    };
    const state = () => inside('app', 'cd /data; grep -r . * /var/app.db');

    it('keeps the writes through a restart, and through down and up', async () => {
      await project.write({ 'compose.yaml': compose(), 'data/a': '1\n', 'data/b': '1\n', 'app.db': 'empty\n' });
      await project.must('up');
      await inside('app', 'echo service >/data/b; echo service >/data/c; echo row >/var/app.db');
      for (const commands of [['restart'], ['down', 'up']]) {
        for (const command of commands) await project.must(command);
        assert.equal(await state(), 'a:1\nb:service\nc:service\n/var/app.db:row\n');
      }
    });

    it('gets the files that the project has changed', async () => {
      await project.write({ 'data/a': '2\n', 'data/d': '1\n' });
      assert.match((await project.must('up')).stdout, /~ file \/data\/a\n {4}\+ file \/data\/d\n/);
      assert.equal(await state(), 'a:2\nb:service\nc:service\nd:1\n/var/app.db:row\n');
    });

    it('stops if both have changed a file, until the user chooses', async () => {
      await project.write({ 'data/a': '3\n', 'data/b': '2\n' });
      assert.match(await failedUp(), /both the project and a service have changed \/data\/b\.[^]*was rolled back/);
      assert.equal(await state(), 'a:2\nb:service\nc:service\nd:1\n/var/app.db:row\n');
      const mount = { type: 'bind', source: './data', target: '/data', 'x-skein': { on_conflict: 'project' } };
      await project.write({ 'compose.yaml': compose(mount) });
      await project.must('up');
      assert.equal(await state(), 'a:3\nb:2\nc:service\nd:1\n/var/app.db:row\n');
      await project.must('down');
    });
  });

  describe('whose new version fails at once', () => {
    const server = 'touch /data/rows; exec nc -ll -p 7000 -e sh -c "head -n 1 >>/data/rows"';
    const compose = (start: string) => {
      const db = { ...COMMON, command: ['sh', '-c', server], volumes: ['data:/data'] };
      const web = { ...COMMON, command: ['sh', '-c', start], expose: [80], depends_on: ['db'] };
      return { 'compose.yaml': JSON.stringify({ name: 'shop', services: { db, web }, volumes: { data: {} } }) };
    };

    it('goes back by itself if no data has changed', async () => {
      await project.write(compose('exec httpd -f'));
      await project.must('up');
      await inside('db', 'echo order >/data/rows');
      await project.write(compose('exit 3'));
      assert.match(await failedUp(), /The update was rolled back\.\n$/);
    });

    it('stays after a migration over the network, and names the command that returns version and data', async () => {
      await project.write(compose('echo migrated | nc db 7000; exit 3'));
      const output = await failedUp();
      assert.match(
        output,
        /not rolled back: .* the volume data has changed .* The earlier version of web still serves/,
      );
      assert.match(output, /run skein rollback --data/);
      assert.match(await inside('db', 'cat /data/rows'), /^order\nmigrated\n/);
      await project.must('rollback', '--data', '--yes');
      assert.equal(await inside('db', 'cat /data/rows'), 'order\n');
      assert.match(await inside('web', 'cat /proc/1/cmdline'), /^httpd/);
    });
  });
});
