/**
 * The processes of one build with Buildah. They are in the network and the cgroups of the build's pod, see of the
 * machine only its programs, and are root only in a user namespace. So a Dockerfile that gets the better of Buildah has
 * reached its own project's cache, and nothing else. The agent opens no file that a build has written: all passes
 * through the conversation that native/shell/build-image.sh describes.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import type { Readable, Writable } from 'node:stream';
import type { Clock } from '../../../base/clock.js';
import { LeadingLines } from '../../../base/leading-lines.js';
import { nativeScript } from '../../../platform/host/native.js';
import { SYSTEM_PATH, type Programs } from './programs.js';

/** Above the ranges of pods. There are so many because images hold files of users from directory services. */
const IDS = { first: 0x7400_0000, count: 0x0b00_0000 };
const CHUNK_BYTES = 2 * 2 ** 20;
const KILL_MS = 30_000;
const TAIL_CHARACTERS = 8192;

export interface SandboxSettings {
  readonly programs: Programs;
  /** A process in the pod's network. */
  readonly pid: number;
  readonly cgroupFiles: readonly string[];
  /** An empty directory. */
  readonly root: string;
  /** An image of an ext4 file system. */
  readonly disk: string;
  readonly diskBytes: number;
}

function start({ programs, pid, cgroupFiles, root, disk, diskBytes }: SandboxSettings): ChildProcess {
  // The pod's PID namespace is not joined: a container in it could then use the files of the first, privileged process.
  const namespaces = ['--mount', '--pid', '--ipc', '--uts', '--fork', '--kill-child'];
  const sandbox = [
    'sh',
    '-c',
    nativeScript('shell/build-sandbox.sh'),
    'sh',
    root,
    disk,
    diskBytes,
    IDS.first,
    IDS.count,
    programs.buildah,
  ];
  const words = [...sandbox, nativeScript('shell/build-image.sh'), ...cgroupFiles, ...programs.paths].map(String);
  const env = { PATH: SYSTEM_PATH.join(':'), HOME: '/run', TMPDIR: '/build/tmp' };
  // The agent's own priority is raised, and so is that of its session.
  return spawn('nice', ['-n', '39', 'nsenter', `--net=/proc/${pid}/ns/net`, 'unshare', ...namespaces, ...words], {
    env,
    detached: true,
    stdio: ['pipe', 'pipe', 'pipe', 'pipe'],
  });
}

export class Sandbox {
  /** The end of what it has logged. */
  tail = '';
  private readonly child: ChildProcess;
  private readonly ended: Promise<void>;
  private readonly input: Writable;
  private readonly lifeline: Writable;
  private readonly output: Readable;
  private readonly answers: LeadingLines;

  constructor(settings: SandboxSettings, log: (text: string) => void) {
    const child = (this.child = start(settings));
    const [input, output, errors, lifeline] = child.stdio as unknown as [Writable, Readable, Readable, Writable];
    for (const stream of [input, output, errors, lifeline]) stream.on('error', () => undefined);
    [this.input, this.output, this.lifeline] = [input, output, lifeline];
    this.answers = new LeadingLines(output, 100);
    errors.setEncoding('utf8').on('data', (text: string) => {
      this.tail = (this.tail + text).slice(-TAIL_CHARACTERS);
      log(text);
    });
    const exited = new Promise((resolve) =>
      child.once('exit', resolve).on('error', (error) => resolve((this.tail += error.message))),
    );
    this.ended = Promise.all([exited, new Promise((resolve) => errors.once('close', resolve))]).then(() => undefined);
  }

  stop(): void {
    for (const stream of [this.lifeline, this.input, this.output]) stream.destroy();
  }

  /** Resolves when all its processes have ended, and so its disk is unmounted. */
  async end(clock: Clock): Promise<void> {
    this.stop();
    // In a frozen cgroup, nothing reads the pipe.
    await this.ended.finally(clock.timer(KILL_MS, () => this.child.kill('SIGKILL')));
  }

  /** Rejects if it has ended instead. */
  async expect(...answers: readonly string[]): Promise<string> {
    const answer = await this.answers.line();
    if (!answers.includes(answer)) throw new Error('the builder has answered out of turn');
    return answer;
  }

  /** What follows the last answer. */
  rest(): AsyncIterable<Buffer> {
    return this.answers.rest();
  }

  write(data: string | Buffer): Promise<void> {
    return new Promise((resolve, reject) => this.input.write(data, (error) => (error ? reject(error) : resolve())));
  }

  /** Small pieces are joined, because each chunk costs a process. */
  async send(content: AsyncIterable<Buffer>): Promise<void> {
    let pieces = [] as Buffer[];
    let size = 0;
    const flush = async () => {
      if (size > 0) await this.write(Buffer.concat([Buffer.from(`${size}\n`), ...pieces]));
      [pieces, size] = [[], 0];
    };
    for await (const piece of content) {
      pieces.push(piece);
      if ((size += piece.length) >= CHUNK_BYTES) await flush();
    }
    await flush();
    await this.write('0\n');
  }
}
