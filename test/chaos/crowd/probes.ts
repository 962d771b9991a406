/** Gives orders to the pods, and reads what they and the kernel report, without the help of the cluster under test. */
import type { Shell } from '../../release/install/shell.js';
import type { NodeWrite, Sample } from './findings.js';
import { localShell } from './lab-machine.js';
import type { Machine } from './machine.js';
import type { Writer } from './pods.js';

/** Converts a machine's times to the test's clock, which is right to within `errorMs`. */
export interface MachineClock {
  readonly bootMs: number;
  /** How far the machine's time of day is ahead. */
  readonly aheadMs: number;
  readonly errorMs: number;
}

export async function clockOf(shell: Shell): Promise<MachineClock> {
  const readings: MachineClock[] = [];
  for (let attempt = 0; attempt < 3; attempt++) {
    const fromMs = Date.now();
    const [uptime = NaN, now = NaN] = (await shell.must('read up _ </proc/uptime; echo $up $EPOCHREALTIME'))
      .split(' ')
      .map((seconds) => Number(seconds.replace(',', '.')) * 1000);
    const halfMs = (Date.now() - fromMs) / 2;
    // /proc/uptime counts hundredths of a second.
    readings.push({ bootMs: fromMs + halfMs - uptime, aheadMs: now - fromMs - halfMs, errorMs: halfMs + 20 });
  }
  return readings.reduce((best, one) => (one.errorMs < best.errorMs ? one : best));
}

export class Probes {
  /** It is in memory, and has the same path on every machine. */
  readonly directory: string;
  private readonly shells: readonly Shell[];

  constructor(private readonly machine: Machine) {
    this.directory = `/dev/shm/skein-crowd-${machine.cluster.lab.name}`;
    this.shells = [...new Set([machine.shell, localShell])];
  }

  async startWriters(name: string): Promise<void> {
    for (const shell of this.shells) await this.in(shell, `rm -f ./* && echo ${name} >case`);
  }

  async stopWriters(): Promise<void> {
    for (const shell of this.shells) await this.in(shell, 'rm -f case');
  }

  startHog = (name: string) => this.in(this.machine.shell, `echo ${name} >go`);
  stopHog = () => this.in(this.machine.shell, 'rm -f go');
  hasReached = async () => (await this.in(this.machine.shell, '[ ! -s reached ] || echo yes')) === 'yes';

  async writes(name: string, writer: Writer, node: string, clock: MachineClock): Promise<NodeWrite[]> {
    const shell = node === this.machine.node ? this.machine.shell : localShell;
    const file = `${name}.${writer}.${node}`;
    const text = await this.in(shell, `[ ! -e ${file} ] || cat ${file}`);
    return [...text.matchAll(/^\S+ ((\S+)\/\d+) (\S+) (\S+)$/gm)].map(([, id = '', life = '', before, after]) => ({
      id,
      life,
      node,
      fromMs: clock.bootMs + Number(before) * 1000 - clock.errorMs,
      toMs: clock.bootMs + Number(after) * 1000 + clock.errorMs,
    }));
  }

  /** Samples a container's cgroup until the hog is stopped or the power is cut. Resolves, once that has begun, with the samples to come. */
  async watch(containerId: string, clock: MachineClock): Promise<() => Promise<Sample[]>> {
    const { shell } = this.machine;
    // A machine can have the freezers of both versions of cgroups.
    const find = `find /sys/fs/cgroup -path '*${containerId}*' '(' -name freezer.state -o -name cgroup.freeze ')' -printf '%p '`;
    const files = await this.in(shell, `touch go; mkfifo nap; ${find} 2>/dev/null || true`);
    if (files === '') throw new Error(`container ${containerId} has no cgroup`);
    // The loop starts no process.
    const output = shell.run(`cd ${this.directory}; exec 9<>nap
      while [ -e go ]; do
        read -r up _ </proc/uptime; state=gone
        for file in ${files}; do
          read -r word <"$file" && read -r _ <"\${file%/*}/cgroup.procs" || continue
          case $word in 1 | FROZEN | FREEZING) state=frozen; break ;; *) state=runs ;; esac
        done
        echo "$up $state"; read -r -t 0.2 _ <&9
      done`);
    return async () =>
      [...(await output).stdout.matchAll(/^(\S+) (runs|frozen|gone)$/gm)].map(([, uptime, state]) => ({
        atMs: clock.bootMs + Number(uptime) * 1000 - clock.errorMs,
        state: state as Sample['state'],
      }));
  }

  async close(): Promise<void> {
    await localShell.must(`rm -rf ${this.directory}`);
  }

  private in(shell: Shell, script: string): Promise<string> {
    return shell.must(`mkdir -p ${this.directory} && cd ${this.directory} && { ${script}; }`);
  }
}
