/** Carries out the agent's requests to the daemon of one volume. Those that wait for a disk take turns. */
import type { Cancel } from '../../../base/clock.js';
import { KeyedMutex } from '../../../base/keyed-mutex.js';
import type { DaemonMethods, DaemonStatus } from '../contracts.js';
import type { FileSystem } from './file-system.js';
import { Session, type SessionDeps } from './session.js';

/** As for a freeze. The pod goes on then, and the snapshot is void. */
const MAX_HOLD_MS = 20_000;

export class Daemon {
  private readonly turns = new KeyedMutex();
  private cancelHold: Cancel | undefined;
  /** The session for which changes are held. Each hold has another object. */
  private held: { readonly session: Session | undefined } | undefined;

  constructor(
    private readonly deps: SessionDeps & { readonly device: number; readonly exit: () => void },
    private readonly files: FileSystem,
  ) {}

  get status(): DaemonStatus {
    return { pid: process.pid, device: this.deps.device, session: this.files.session?.status };
  }

  readonly methods: DaemonMethods = {
    meet: ({ pid }) => void (this.files.agent = pid),
    attach: (terms) =>
      this.inTurn(async () => {
        if (this.files.session) throw new Error('it has a log already');
        const session = new Session(this.deps, terms);
        this.files.session = session;
        await session.start().catch(async (error: unknown) => {
          await this.end('it could not begin');
          throw error;
        });
      }),
    hold: ({ log }) => {
      const session = this.sessionOf(log);
      if (!session && this.files.session?.isLogging) throw new Error('a snapshot needs a cut in its log');
      this.resume();
      [this.held, this.files.isHeld] = [{ session }, true];
      this.cancelHold = this.deps.clock.timer(MAX_HOLD_MS, () => this.resume());
    },
    cut: ({ number, uuid }) => {
      const { held } = this;
      return this.inTurn(async () => {
        await held?.session?.local?.syncPool();
        if (!held || held !== this.held) throw new Error('its changes were not held for long enough');
        held.session?.cut(number, Buffer.from(uuid, 'hex'));
        this.resume();
      });
    },
    resume: () => this.resume(),
    arrived: ({ log, number }) => this.inTurn(async () => this.sessionOf(log)?.noteArrival(number)),
    halt: ({ log }) => this.sessionOf(log)?.halt('the log has ended'),
    detach: ({ log }) => this.inTurn(async () => this.sessionOf(log) && this.end('the log has ended')),
    stop: () => this.stop(),
  };

  resume(): void {
    this.cancelHold?.();
    [this.held, this.files.isHeld] = [undefined, false];
    this.files.wake();
  }

  /** The session stays, so no fsync that waits is acknowledged. */
  stop(): Promise<void> {
    return this.inTurn(async () => {
      const { session } = this.files;
      session?.halt('the volume is unmounted');
      await session?.local?.close();
      this.deps.exit();
    });
  }

  /** A failure ends the daemon, because it may not acknowledge anything while `unsynced` could still exist. */
  private async end(why: string): Promise<void> {
    const { session } = this.files;
    session?.halt(why);
    await session?.local?.close().catch((error: unknown) => {
      this.deps.exit();
      throw error;
    });
    this.files.session = undefined;
    this.files.wake();
  }

  private sessionOf(log: string | undefined): Session | undefined {
    const { session } = this.files;
    return session?.terms.log === log ? session : undefined;
  }

  private inTurn(work: () => Promise<void>): Promise<void> {
    return this.turns.take('', work);
  }
}
