/** TCP throughput between the pods of hosts 1 and 2, beside two network namespaces that are connected by hand. Needs iperf3. */
import { generateKeyPairSync } from 'node:crypto';
import { findProgram } from '../e2e/harness/find-program.js';
import type { Lab } from '../e2e/harness/lab.js';
import type { Sites } from '../e2e/harness/sites.js';
import { eventually } from '../support/eventually.js';
import { median, round, type Context, type Figure } from './bench.js';

type Path = 'wireguard' | 'direct';

interface End {
  readonly host: number;
  readonly ip: string;
  /** A process in its network namespace. */
  readonly pid: string;
}

const HAND_PORT = 51_820;
const HAND_MTU = { wireguard: 1420, direct: 1500 };

async function shell(lab: Lab, host: number, script: string): Promise<string> {
  const { code, stdout, stderr } = await lab.exec(host, ['bash', '-ec', script]);
  if (code !== 0) throw new Error(`on h${host}: ${stderr}`);
  return stdout.trim();
}

/** A namespace at 172.30.H.2 behind a bridge of its host, as a pod is. It ends by itself. */
async function handMadeEnd(lab: Lab, host: number, mtu: number, seconds: number): Promise<End> {
  const pid = await shell(
    lab,
    host,
    `unshare --net sleep ${seconds} </dev/null >/dev/null 2>&1 &
    while [ /proc/$!/ns/net -ef /proc/self/ns/net ]; do sleep 0.01; done
    ip link add hand0 up type bridge; ip addr add 172.30.${host}.1/24 dev hand0
    ip link add hand1 mtu ${mtu} up master hand0 type veth peer name eth0 mtu ${mtu} netns $!
    nsenter --net --target $! sh -ec 'ip addr add 172.30.${host}.2/24 dev eth0; ip link set eth0 up; ip route add default via 172.30.${host}.1'
    echo $!`,
  );
  return { host, ip: `172.30.${host}.2`, pid };
}

function keyPair() {
  const { d = '', x = '' } = generateKeyPairSync('x25519').privateKey.export({ format: 'jwk' });
  return {
    secret: Buffer.from(d, 'base64url').toString('base64'),
    key: Buffer.from(x, 'base64url').toString('base64'),
  };
}

async function connectByHand(lab: Lab, path: Path): Promise<void> {
  const [first, second] = [keyPair(), keyPair()];
  for (const [host, other, own, peer] of [
    [1, 2, first, second],
    [2, 1, second, first],
  ] as const) {
    const [network, address] = [`172.30.${other}.0/24`, await lab.run('address', other, '--public')];
    // The control sockets of all hosts are in one directory.
    const device = `hand${process.pid}h${host}`;
    const tunnel = `ip link add ${device} type wireguard 2>/dev/null || wireguard-go ${device} >/dev/null 2>&1
      wg set ${device} listen-port ${HAND_PORT} private-key <(echo ${own.secret}) peer ${peer.key} allowed-ips ${network} endpoint ${address}:${HAND_PORT}
      ip link set ${device} mtu ${HAND_MTU.wireguard} up; ip route add ${network} dev ${device}`;
    await shell(lab, host, path === 'wireguard' ? tunnel : `ip route add ${network} via ${address}`);
  }
}

async function megabits(lab: Lab, server: End, client: End, seconds: number): Promise<number> {
  const iperf = ({ host, pid }: End, ...args: string[]) =>
    lab.exec(host, ['nsenter', '--net', '--target', pid, 'iperf3', ...args], { timeoutMs: (seconds + 30) * 1000 });
  const serving = iperf(server, '--server', '--one-off');
  const { value } = await eventually('iperf3 has measured', 10_000, async () => {
    const { stdout } = await iperf(client, '--client', server.ip, '--time', String(seconds), '--json');
    return JSON.parse(stdout).end?.sum_received?.bits_per_second as number | undefined;
  });
  await serving;
  return round(value / 1e6);
}

export async function throughput(context: Context, sites: Sites, path: Path): Promise<Figure> {
  const { lab } = sites.cluster;
  const atLeast = path === 'wireguard' ? 0.9 : 0.95;
  const figure = {
    what: `pod to pod, ${sites.cluster.lab.hasSites ? 'between sites' : path === 'wireguard' ? 'on a LAN, encrypted' : 'on a LAN'}, runs of 1 s`,
    unit: 'Mbit/s',
    better: 'higher',
    goal: { text: `≥ ${atLeast} ×`, atLeast, of: 'ratio' },
  } as const;
  if (!findProgram('iperf3')) return { ...figure, skein: undefined, note: 'needs iperf3' };
  await sites.pathIs(1, 2, path);
  // Single runs differ by a fifth, however long they are, so there are many short ones.
  const runs = context.rounds * context.seconds;
  const lifeSeconds = runs * 2 * 5 + 30;
  const byHand = [
    await handMadeEnd(lab, 1, HAND_MTU[path], lifeSeconds),
    await handMadeEnd(lab, 2, HAND_MTU[path], lifeSeconds),
  ] as const;
  await connectByHand(lab, path);
  const [ours, theirs]: [number[], number[]] = [[], []];
  while (ours.length < runs) {
    ours.push(await megabits(lab, { host: 1, ...sites.podOn(1) }, { host: 2, ...sites.podOn(2) }, 1));
    theirs.push(await megabits(lab, ...byHand, 1));
  }
  if (path === 'wireguard') for (const host of [1, 2]) await shell(lab, host, `ip link del hand${process.pid}h${host}`);
  const name = path === 'wireguard' ? 'WireGuard by hand' : 'routes by hand';
  return { ...figure, skein: median(ours), samples: ours, peer: { name, value: median(theirs), samples: theirs } };
}
