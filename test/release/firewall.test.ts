/**
 * Real ufw and firewalld on a host with an agent, seen from two other hosts. Run it with
 * `scripts/release-check.d/with-firewalls`.
 */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { defaultsExist } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { useProject } from '../e2e/harness/compose.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';
import { waiter } from '../support/eventually.js';

const until = waiter(120_000, { pollMs: 500 });
const [LOAD_BALANCER, HOST_PORT, NODE_PORT] = [5432, 8088, 30_080];
const PORTS = [LOAD_BALANCER, HOST_PORT, NODE_PORT];
const [FRIEND, STRANGER] = [2, 3];

const COMPOSE = `name: shop
services:
  db: {image: 'busybox:skein', command: httpd -f -p 80 -h /www, ports: ['${LOAD_BALANCER}:80'], stop_grace_period: 0s}`;
const WEB = `apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  containers:
    - {name: c, image: 'busybox:skein', command: [httpd, -f, -h, /www], ports: [{containerPort: 80, hostPort: ${HOST_PORT}}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: ${NODE_PORT}}]}`;

describe("a machine's firewall", function () {
  this.timeout(400_000);
  before(() => assert.ok(process.env['SKEIN_FIREWALLS'], 'run this file with scripts/release-check.d/with-firewalls'));
  const cluster = useCluster(3, { agents: false });
  const project = useProject(cluster);
  const { lab } = cluster;
  const sh = (script: string) => lab.run('exec', 1, 'sh', '-ec', script);
  const skein = async (command: string) =>
    (await lab.exec(1, commandLine(MAIN, command, '--data-dir', lab.dataDir(1)))).stdout.replaceAll(/\s+/g, ' ');

  async function openTo(host: number): Promise<number[]> {
    const ask = (port: number) =>
      lab.exec(host, ['curl', '-sf', '-m', '2', '--noproxy', '*', `${lab.address(1)}:${port}`]);
    const answers = await Promise.all(PORTS.map(ask));
    return PORTS.filter((_, index) => answers[index]?.code === 0);
  }

  /** The machine itself reaches every port, which shows that the closed ones are served. */
  const untilOpen = (toFriend: number[], toStranger: number[]) =>
    until('the right ports answer', async () => {
      assert.deepEqual(await openTo(1), PORTS);
      assert.deepEqual(await Promise.all([FRIEND, STRANGER].map(openTo)), [toFriend, toStranger]);
      return true;
    });

  const untilStatus = (pattern: RegExp) =>
    until('the status shows it', async () => {
      assert.match(await skein('status'), pattern);
      return true;
    });

  async function restart(...flags: string[]): Promise<void> {
    await cluster.agent(1).stop();
    await cluster.agent(1).start(...flags);
    await cluster.ready(1);
  }

  async function deployWeb(): Promise<void> {
    await defaultsExist(await cluster.api(1), 90_000);
    await cluster.kubectlMust(1, ['apply', '-f', '-'], { input: WEB });
  }

  before(() => project.write({ 'compose.yaml': COMPOSE }));

  describe('ufw', () => {
    before(async () => {
      await sh(`ufw allow 6443,7443,10250/tcp; ufw allow 8472/udp; ufw --force enable`);
      await restart();
      await deployWeb();
    });

    it('closes ports by default, which up and status name unless a rule does', async () => {
      const { stderr } = await project.must('up');
      assert.match(stderr, /the firewall of h1 closes 5432\/tcp; to open, run there: ufw allow 5432\/tcp/);
      await untilOpen([], []);
      await untilStatus(/ufw closes 5432\/tcp \(shop\/db.*8088\/tcp \(default\/web\).*30080\/tcp \(default\/web\)/);
      await sh(`ufw deny ${LOAD_BALANCER}`);
      await untilStatus(/ufw closes 8088\/tcp/);
    });

    it('decides by the port that the client asks for and by its address', async () => {
      await cluster.kubectlMust(1, ['exec', 'web', '--', 'wget', '-qO-', `${lab.address(1)}:${LOAD_BALANCER}`]);
      await sh(`ufw allow 80; ufw limit log ${HOST_PORT}/tcp; ufw allow in on eth0 from ${lab.address(FRIEND)}`);
      await untilOpen([HOST_PORT, NODE_PORT], [HOST_PORT]);
      await untilStatus(/ufw closes 30080\/tcp \(default\/web\)\./);
    });

    it('decides after a reload and without the agent, until it is disabled', async () => {
      await sh('ufw reload');
      await cluster.agent(1).kill();
      await untilOpen([HOST_PORT, NODE_PORT], [HOST_PORT]);
      await restart();
      await sh('ufw disable');
      await untilOpen(PORTS, PORTS);
    });
  });

  describe('firewalld', () => {
    let daemon: ChildProcess;

    before(async () => {
      await restart();
      await deployWeb();
      await project.must('up');
      await sh('firewall-offline-cmd --add-port=6443/tcp');
      const { program, args, env } = lab.commandOn(1, ['firewalld', '--nofork', '--nopid', '--log-target', 'console']);
      daemon = spawn(program, args, { env: { ...process.env, ...env }, stdio: ['ignore', 'inherit', 'inherit'] });
      await until("firewalld has the agent's zone", () => sh('nft list table inet firewalld | grep skein0'));
    });

    after(async () => {
      if (daemon.kill()) await once(daemon, 'exit');
    });

    it('decides by services, ports and rich rules', async () => {
      await untilOpen([], []);
      const rule = `rule family=ipv4 source not address=${lab.address(FRIEND)} service name=postgresql reject`;
      await sh(
        `firewall-cmd --add-service=postgresql; firewall-cmd --add-port=8000-8100/tcp; firewall-cmd --add-rich-rule='${rule}'`,
      );
      await untilOpen([LOAD_BALANCER, HOST_PORT], [HOST_PORT]);
    });

    it('decides by the zones of sources and devices', async () => {
      await sh(`firewall-cmd --permanent --new-ipset=friends --type=hash:ip
        firewall-cmd --permanent --ipset=friends --add-entry=${lab.address(FRIEND)}
        firewall-cmd --reload
        firewall-cmd --zone=trusted --add-source=ipset:friends
        firewall-cmd --zone=work --add-port=6443/tcp --add-port=${NODE_PORT}/tcp
        firewall-cmd --zone=work --add-interface=eth0`);
      await untilOpen(PORTS, [NODE_PORT]);
    });

    it('is bypassed with the setting', async () => {
      await restart('--host-firewall', 'ignore');
      await untilOpen(PORTS, PORTS);
      await until('the status names no port', async () => !(await skein('status')).includes('closes'));
    });
  });
});
