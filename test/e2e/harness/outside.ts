/** A cluster across sites as it looks from outside: the packets on its links, and the ports that answer its internet. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { eventually } from '../../support/eventually.js';
import { ROOT, type Lab } from './lab.js';

/** Looks for texts in every packet that passes the lab's internet, or the LAN of a host's site. */
export class Tap {
  readonly seen = new Set<string>();
  bytes = 0;
  private log = '';
  private readonly child;
  private readonly closed;

  constructor(lab: Lab, place: number | 'internet', texts: readonly string[]) {
    // A bridge is shown what it forwards once it is promiscuous, as tcpdump makes it.
    const [where, device] = place === 'internet' ? [['internet'], 'any'] : [['router', String(place)], 'lan'];
    const tcpdump = ['tcpdump', '-i', device, '-n', '-U', '-B', '65536', '-Z', 'root', '-w', '-'];
    const { program, env } = lab.commandOn('internet', []);
    this.child = spawn(program, [...where, ...tcpdump], { env: { ...process.env, ...env } });
    this.closed = once(this.child, 'close');
    const overlap = Math.max(...texts.map(({ length }) => length));
    let window = '';
    this.child.stdout.setEncoding('latin1').on('data', (chunk: string) => {
      this.bytes += chunk.length;
      window = window.slice(-overlap) + chunk;
      for (const text of texts) if (window.includes(text)) this.seen.add(text);
    });
    this.child.stderr.setEncoding('utf8').on('data', (chunk: string) => (this.log += chunk));
  }

  async listening(): Promise<void> {
    await eventually('tcpdump listens', 20_000, () => Promise.resolve(this.log.includes('listening on')));
  }

  /** Resolves with the number of packets that it has missed. */
  async close(): Promise<number> {
    this.child.kill();
    await this.closed;
    return Number(/(\d+) packets? dropped by kernel/.exec(this.log)?.[1]);
  }
}

/** Every TCP port of a host that accepts a connection from the lab's internet. */
export async function openTcpPorts(lab: Lab, host: number): Promise<number[]> {
  const address = await lab.run('address', host, '--public');
  const output = await lab.run('internet', 'python3', join(ROOT, 'test/e2e/harness/open-ports.py'), address);
  return JSON.parse(output) as number[];
}

/** A UDP port need not answer, so these are the host's sockets that are bound to its public address or to all. */
export async function openUdpPorts(lab: Lab, host: number): Promise<number[]> {
  const address = await lab.run('address', host, '--public');
  const { code, stdout, stderr } = await lab.exec(host, ['ss', '-Hlnu4']);
  assert.equal(code, 0, stderr);
  const bound = [...stdout.matchAll(/^\S+ +\d+ +\d+ +(\S+):(\d+)/gm)];
  const ports = bound.flatMap(([, at = '', port]) => (['0.0.0.0', '*', address].includes(at) ? [Number(port)] : []));
  return [...new Set(ports)].toSorted((a, b) => a - b);
}
