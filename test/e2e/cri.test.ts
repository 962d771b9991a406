/** Two machines whose agents use containerd by its CRI plugin. `scripts/release-check cri` runs this whole tier that way. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { useCluster } from './harness/cluster.js';
import { must } from './harness/command.js';
import { eventually } from '../support/eventually.js';

const PODS = '/api/v1/namespaces/default/pods';
const WAIT_MS = 60_000;

describe('a cluster on a CRI runtime', function () {
  this.timeout(180_000);
  const cluster = useCluster(2, { runtime: 'cri', problems: [] });
  const kubectl = (...line: string[]) => cluster.kubectlMust(1, line);
  const create = async (path: string, object: object) => (await cluster.api(1)).call('POST', path, object);
  const read = async (name: string) => (await cluster.api(1)).get(`${PODS}/${name}`);
  const reaches = (name: string, phase: string) =>
    eventually(`${name} is ${phase}`, WAIT_MS, async () => (await read(name)).status.phase === phase);
  const pod = (name: string, nodeName: string, image: string, script: string) =>
    create(PODS, {
      metadata: { name, labels: { app: name } },
      spec: { nodeName, restartPolicy: 'Never', containers: [{ name: 'c', image, command: ['sh', '-c', script] }] },
    });
  const fetched = () =>
    eventually('the client reaches the server', WAIT_MS, () =>
      kubectl('exec', 'client', '--', 'timeout', '2', 'wget', '-qO-', 'http://server/'),
    );

  function skein(...words: string[]): Promise<string> {
    const { program, args, env } = cluster.agent(1).skein(...words, '--kubeconfig', cluster.kubeconfig);
    return must(program, args, { env });
  }

  before(async () => {
    // Other content than the images that every host has.
    const made = await cluster.lab.docker(1, 'create', 'busybox:skein', 'true');
    for (const name of ['imported', 'pushed'])
      await cluster.lab.docker(1, 'commit', '-m', name, made.trim(), `${name}:1`);
    const archive = join(cluster.agent(1).dataDir, '../imported.tar');
    await cluster.lab.docker(1, 'save', '-o', archive, 'imported:1');
    await Promise.all([skein('image', 'import', archive), skein('image', 'push', 'pushed:1')]);
    await create('/api/v1/namespaces/default/services', {
      metadata: { name: 'server' },
      spec: { selector: { app: 'server' }, ports: [{ port: 80, targetPort: 8080 }] },
    });
    await pod('server', 'h2', 'imported:1', 'echo listening; exec httpd -f -p 8080 -h /www');
    await pod('client', 'h1', 'skein.internal/default/pushed:1', 'exec sleep 600');
    for (const name of ['server', 'client']) await reaches(name, 'Running');
  });

  it("runs an image from a peer and one of the cluster's registry, connected by a Service", async () => {
    assert.equal((await fetched()).value, 'hello from skein\n');
    assert.equal(await kubectl('logs', 'server'), 'listening\n');
    assert.match((await read('server')).status.containerStatuses[0].containerID, /^containerd:\/\/[0-9a-f]{64}$/);
  });

  it("enforces a pod's NetworkPolicy from its first packet", async () => {
    await create('/apis/networking.k8s.io/v1/namespaces/default/networkpolicies', {
      metadata: { name: 'confined' },
      spec: { podSelector: { matchLabels: { app: 'confined' } }, policyTypes: ['Egress'] },
    });
    const { podIP } = (await read('server')).status;
    const connect = (seconds: number) => `nc -w ${seconds} ${podIP} 8080 </dev/null >/dev/null 2>&1; echo $?`;
    await pod('confined', 'h1', 'imported:1', connect(2));
    await pod('free', 'h1', 'imported:1', connect(30));
    for (const name of ['confined', 'free']) await reaches(name, 'Succeeded');
    assert.equal(await kubectl('logs', 'confined'), '1\n');
    assert.equal(await kubectl('logs', 'free'), '0\n');
  });

  it("fills volumes with the image's files, and with nothing that its links reach outside it", async () => {
    const build = [
      'mkdir /owned && touch /owned/seed && chown -R 70:71 /owned',
      'ln -s /www /linked && ln -s /sys/kernel /kernel && ln -s ../../../../../../etc/ssl /host',
    ].join(' && ');
    await cluster.lab.docker(1, 'run', '--name', 'seeded', '--network', 'none', 'busybox:skein', 'sh', '-c', build);
    await cluster.lab.docker(1, 'commit', '-c', 'VOLUME /owned', 'seeded', 'seeded:1');
    await skein('image', 'push', 'seeded:1');
    const names = ['owned', 'linked', 'kernel', 'host', 'absent'];
    const container = (name: string, at: string, script: string) => ({
      name,
      image: 'skein.internal/default/seeded:1',
      command: ['sh', '-c', script],
      volumeMounts: names.map((volume) => ({ name: volume, mountPath: `${at}/${volume}` })),
    });
    await create(PODS, {
      metadata: { name: 'filled', annotations: { 'skein.dev/fill-from-image': names.join(',') } },
      spec: {
        nodeName: 'h1',
        restartPolicy: 'Never',
        initContainers: [container('first', '', 'true')],
        containers: [container('c', '/all', 'cd /all; stat -c "%n %u:%g" owned */*')],
        volumes: names.map((name) => ({ name, emptyDir: {} })),
      },
    });
    await reaches('filled', 'Succeeded');
    assert.equal(await kubectl('logs', 'filled', '-c', 'c'), 'owned 70:71\nlinked/index.html 0:0\nowned/seed 70:71\n');
  });

  it('adopts its pods after the agent was killed', async () => {
    const facts = async () => {
      const { podIP, containerStatuses } = (await read('server')).status;
      return [podIP, containerStatuses[0].containerID, await cluster.lab.tasks(2)];
    };
    const before = await facts();
    await cluster.agent(2).kill();
    await cluster.agent(2).start();
    await cluster.allReady();
    await eventually('its kubelet answers', WAIT_MS, () => kubectl('exec', 'server', '--', 'echo', 'here'));
    await fetched();
    assert.deepEqual(await facts(), before);
  });
});
