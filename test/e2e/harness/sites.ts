/** For clusters across sites: a web server on every node, the paths between them, and what passes between the sites. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { NETWORK_PATH, type NetworkReport } from '../../../src/api/skein/network-report.js';
import type { Json } from './api.js';
import type { Cluster } from './cluster.js';
import type { Result } from './command.js';
import { defaultKubectl } from './kubectl.js';
import { commandLine, MAIN } from './program.js';
import { eventually } from '../../support/eventually.js';

export const PODS = '/api/v1/namespaces/default/pods';
export const WEB_PORT = 8080;
/** Size of the file `/large` that each pod serves: many packets of full size. */
export const LARGE_BYTES = 200_000;
/** In every answer of a pod. */
export const PAGE_TEXT = 'page-of-the-pod-';

const SERVE = `echo ${PAGE_TEXT}$NODE | tee /www/index.html; head -c ${LARGE_BYTES} /dev/zero >/www/large; exec httpd -f -p $PORT -h /www`;

/** A pod on that host that logs and serves {@link PAGE_TEXT} and its node's name. */
export const webPod = (name: string, host: number, { port = WEB_PORT, image = 'busybox:skein', spec = {} } = {}) => ({
  metadata: { name, labels: { site: name } },
  spec: {
    nodeName: `h${host}`,
    terminationGracePeriodSeconds: 0,
    containers: [
      {
        name: 'web',
        image,
        command: ['sh', '-c', SERVE],
        env: [
          { name: 'NODE', value: `h${host}` },
          { name: 'PORT', value: String(port) },
        ],
        ports: [{ containerPort: port }],
      },
    ],
    ...spec,
  },
});

export class Sites {
  /** Of the pod `web-H`, by host. */
  private readonly pods = new Map<number, { readonly ip: string; readonly pid: string }>();

  constructor(readonly cluster: Cluster) {}

  /** Creates a pod and resolves with it when it runs. */
  async run(pod: ReturnType<typeof webPod>, timeoutMs = 60_000): Promise<Json> {
    const api = await this.cluster.api(1);
    await api.call('POST', PODS, pod);
    const { value } = await eventually(`the pod ${pod.metadata.name} runs`, timeoutMs, async () => {
      const live = await api.get(`${PODS}/${pod.metadata.name}`);
      assert(live.status.containerStatuses?.[0]?.state.running, JSON.stringify(live.status));
      return live as Json;
    });
    return value;
  }

  /** Starts the pod `web-H` on these hosts. */
  async deploy(hosts = this.cluster.agents.map(({ host }) => host)): Promise<void> {
    await Promise.all(
      hosts.map(async (host) => {
        const { status } = await this.run(webPod(`web-${host}`, host));
        const id = status.containerStatuses[0].containerID.replace(/^.*\/\//, '');
        this.pods.set(host, { ip: status.podIP, pid: await this.cluster.lab.pidOf(host, id) });
      }),
    );
  }

  podOn(host: number): { readonly ip: string; readonly pid: string } {
    return this.pods.get(host) ?? assert.fail(`there is no pod on h${host}`);
  }

  urlOf(host: number): string {
    return `http://${this.podOn(host).ip}:${WEB_PORT}/`;
  }

  /** Runs a program of this machine in the network namespace of a host's pod, so that no kubelet is involved. */
  inPod(host: number, argv: readonly string[]): Promise<Result> {
    return this.cluster.lab.exec(host, ['nsenter', '--net', '--target', this.podOn(host).pid, ...argv]);
  }

  /** Waits until the first host's pod gets a page and a large file from the second's. */
  async reaches(from: number, to: number, timeoutMs = 60_000): Promise<number> {
    const url = this.urlOf(to);
    const { tookMs } = await eventually(`the pod on h${from} reaches the pod on h${to}`, timeoutMs, async () => {
      const curl = ['curl', '-sS', '--noproxy', '*', '--connect-timeout', '1', '--max-time', '10', url, `${url}large`];
      const { stdout, stderr } = await this.inPod(from, curl);
      assert(stdout.startsWith(`${PAGE_TEXT}h${to}\n`) && stdout.length > LARGE_BYTES, stderr);
      return true;
    });
    return tookMs;
  }

  async allReach(): Promise<void> {
    const hosts = [...this.pods.keys()];
    await Promise.all(hosts.flatMap((from) => hosts.filter((to) => to !== from).map((to) => this.reaches(from, to))));
  }

  /** Waits until both ends report that the path between two hosts is of this kind, and works. Resolves with one end's report. */
  async pathIs(a: number, b: number, kind: string | RegExp, timeoutMs = 60_000) {
    const { value } = await eventually(
      `the path between h${a} and h${b} is ${kind}`,
      timeoutMs,
      async () => {
        const { nodes } = (await (await this.cluster.api(a)).get(NETWORK_PATH)) as NetworkReport;
        const end = (from: number, to: number) =>
          nodes.find(({ node }) => node === `h${from}`)?.paths.find(({ node }) => node === `h${to}`);
        const ends = [end(a, b), end(b, a)];
        const fits = (path: string) => (typeof kind === 'string' ? path === kind : kind.test(path));
        assert(
          ends.every((one) => one?.reachable && fits(one.path)),
          JSON.stringify(ends),
        );
        return ends[0];
      },
      { mostPollMs: 500 },
    );
    return value;
  }

  /** Waits until `kubectl port-forward` on the first host, through its own agent, serves the page of the second's pod. */
  async forwardsPort(at: number, to: number): Promise<void> {
    const { lab } = this.cluster;
    const kubectl = [defaultKubectl ?? 'kubectl', '--kubeconfig', this.cluster.agent(at).kubeconfig];
    const { program, args, env } = lab.commandOn(at, [...kubectl, 'port-forward', `web-${to}`, `9000:${WEB_PORT}`]);
    const child = spawn(program, args, { env: { ...process.env, ...env }, stdio: 'ignore' });
    const closed = once(child, 'close');
    try {
      await eventually(`h${at} forwards a port to the pod on h${to}`, 60_000, async () => {
        const curl = ['curl', '-sS', '--noproxy', '*', '--max-time', '3', 'http://127.0.0.1:9000/'];
        const { stdout, stderr } = await lab.exec(at, curl);
        assert.equal(stdout, `${PAGE_TEXT}h${to}\n`, stderr);
        return true;
      });
    } finally {
      child.kill();
      await closed;
    }
  }

  /** Runs the command line on a host, against its own agent. */
  skein(host: number, ...args: string[]): Promise<Result> {
    const agent = this.cluster.agent(host);
    return this.cluster.lab.exec(host, commandLine(MAIN, ...args, '--data-dir', agent.dataDir));
  }

  /** Gives the test image a name that only this host knows. */
  async nameImage(host: number, name: string): Promise<void> {
    const { lab } = this.cluster;
    await lab.docker(host, 'tag', 'busybox:skein', name);
    if (lab.runtime === 'docker') return;
    const archive = `${lab.dataDir(host)}.tar`;
    await lab.docker(host, 'save', '-o', archive, name);
    const { code, stderr } = await this.skein(host, 'image', 'import', archive);
    assert.equal(code, 0, stderr);
  }

  /** Every packet between the sites while `traffic` runs, as Latin-1 text. Ends when `last` has been seen. */
  async capture(traffic: () => Promise<unknown>, last: string): Promise<string> {
    const tcpdump = [
      'tcpdump',
      '-i',
      'any',
      '-n',
      '--immediate-mode',
      '-U',
      '-B',
      '32768',
      '-s',
      '2000',
      '-Z',
      'root',
      '-w',
      '-',
    ];
    const { program, args, env } = this.cluster.lab.commandOn('internet', tcpdump);
    const child = spawn(program, args, { env: { ...process.env, ...env }, stdio: ['ignore', 'pipe', 'pipe'] });
    const closed = once(child, 'close');
    let [packets, log] = ['', ''];
    child.stdout.setEncoding('latin1').on('data', (chunk: string) => (packets += chunk));
    child.stderr.setEncoding('utf8').on('data', (chunk: string) => (log += chunk));
    const seen = (what: string, holds: () => boolean) =>
      eventually(what, 20_000, () => (holds() ? Promise.resolve(true) : Promise.reject(new Error(log))));
    try {
      await seen('tcpdump listens', () => log.includes('listening on'));
      await traffic();
      await seen('the capture has the last packet', () => packets.includes(last));
      return packets;
    } finally {
      child.kill();
      await closed;
    }
  }

  /** The pods' pages among the packets between the sites, while all pods fetch each other's. */
  async pagesInClearText(): Promise<number> {
    // An unencrypted datagram of a host, which shows that the capture sees such text.
    const marker = 'end-of-the-capture';
    const target = await this.cluster.lab.run('address', 1, '--public');
    const send = ['bash', '-c', `echo ${marker} >/dev/udp/${target}/9`];
    const packets = await this.capture(() => this.allReach().then(() => this.cluster.lab.exec(2, send)), marker);
    return packets.split(PAGE_TEXT).length - 1;
  }
}
