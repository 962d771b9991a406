/**
 * Agents that join the guest's cluster from this machine. They run in the guest's network namespace, with a Docker Engine of
 * `scripts/lab`, and need wireguard-tools, wireguard-go and NFS-Ganesha.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, open, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { must, run } from '../../e2e/harness/command.js';
import { Lab } from '../../e2e/harness/lab.js';
import { archiveIn, RELEASE } from '../install/release.js';
import { Shell } from '../install/shell.js';
import { guest, RUN, SUITE, SLOW } from './guest.js';

export const OUTSIDE = '10.214.0.1';
const NETWORK = `--net=/run/netns/skein-vm-${SUITE}`;
const HOME = join(RUN, 'outside');
const PROGRAM = join(HOME, 'program');

/** A shell on this machine, in the guest's network. */
export const outside = new Shell('outside', (script) => ['nsenter', NETWORK, 'sh', '-c', script], SLOW.timeoutMs);

class OutsideAgent {
  readonly logFile: string;
  private readonly tokenFile: string;
  private child: ChildProcess | undefined;

  constructor(
    private readonly name: string,
    private readonly flags: readonly string[],
  ) {
    this.logFile = join(RUN, `${name}.log`);
    this.tokenFile = join(HOME, `${name}-token`);
  }

  async join(tokenOptions = ''): Promise<void> {
    await writeFile(this.tokenFile, await guest.must(`skein token create ${tokenOptions}`));
    await this.start();
  }

  async start(): Promise<void> {
    const log = await open(this.logFile, 'a');
    const identity = ['--name', this.name, '--address', OUTSIDE, '--data-dir', join(HOME, this.name)];
    const command = [join(PROGRAM, 'bin/skein'), 'agent', ...identity, ...this.flags, '--join', `@${this.tokenFile}`];
    this.child = spawn('nsenter', [NETWORK, ...command], { stdio: ['ignore', log.fd, log.fd] });
    await log.close();
  }

  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    if (this.child?.kill(signal)) await once(this.child, 'exit');
  }
}

/** Prepares a peer and a witness for a suite, which lets them join. Removes all that they leave on this machine. */
export function useOutsideAgents(): { peer: OutsideAgent; witness: OutsideAgent } {
  const lab = new Lab('docker');
  const peer = new OutsideAgent('outside', [
    '--docker-host',
    lab.dockerHost(1),
    ...'--volume-gigabytes 1 --pod-network wireguard'.split(' '),
  ]);
  const witness = new OutsideAgent(
    'witness',
    '--witness --api-port 6444 --p2p-port 7444 --wireguard-port 7445'.split(' '),
  );

  before('unpack the release and start an engine', async () => {
    await mkdir(PROGRAM, { recursive: true });
    await must('tar', ['-xzf', archiveIn(RELEASE), '-C', PROGRAM, '--strip-components=1'], SLOW);
    await lab.up(1, '--no-image');
  });

  after('remove the agents', async () => {
    await witness.stop();
    await peer.stop();
    await outside.run(`iptables -t raw -F; ip -br link | grep -o "^skein[^ @]*" | xargs -rn1 ip link del
      ip route flush table all proto 83`);
    await lab.down();
    const mounts = (await must('findmnt', ['-rno', 'TARGET']))
      .split('\n')
      .filter((path) => path.startsWith(`${HOME}/`));
    for (const path of mounts.sort().reverse()) await run('umount', ['--lazy', path]);
    await must('rm', ['-rf', '--one-file-system', HOME]);
  });

  return { peer, witness };
}
