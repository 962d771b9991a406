/** The tokens of one sign-in, in a file that only its user can read. */
import { createHash } from 'node:crypto';
import { chmod, mkdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { GrantedTokens, LoginSettings } from '../../api/authentication/login.js';
import type { CliContext } from '../context.js';

/** The settings are kept with the tokens, so that a refresh token is only ever sent to the provider that issued it. */
export interface Session extends GrantedTokens {
  readonly settings: LoginSettings;
}

/** Longer than a refresh can take. */
const STALE_LOCK_MS = 45_000;
const LOCK_POLL_MS = 50;

const hasCode = (error: unknown, code: string) => (error as NodeJS.ErrnoException).code === code;

export class TokenCache {
  private readonly directory: string;
  private readonly file: string;

  /** A cluster is known by its CA, so that all its peers share a session and no other cluster is given it. */
  constructor(
    private readonly context: CliContext,
    name: string,
    { server, ca }: { readonly server: string; readonly ca?: string | undefined },
  ) {
    const key = createHash('sha256').update(JSON.stringify([name, ca?.trim() ?? server]));
    this.directory = join(context.env['XDG_CACHE_HOME'] || join(context.homeDir, '.cache'), 'skein', 'login');
    this.file = join(this.directory, `${key.digest('hex')}.json`);
  }

  /** A damaged file counts as none. */
  async read(): Promise<Session | undefined> {
    try {
      const session = JSON.parse(await readFile(this.file, 'utf8')) as Partial<Session> | null;
      return typeof session?.idToken === 'string' && session.settings ? (session as Session) : undefined;
    } catch (error) {
      if (error instanceof SyntaxError || hasCode(error, 'ENOENT')) return undefined;
      throw error;
    }
  }

  async write(session: Session): Promise<void> {
    await this.prepare();
    const temporary = `${this.file}.${process.pid}`;
    await writeFile(temporary, JSON.stringify(session), { mode: 0o600 });
    await rename(temporary, this.file);
  }

  remove(): Promise<void> {
    return rm(this.file, { force: true });
  }

  /** Providers that rotate refresh tokens end the session when one is used twice, as two kubectls at once would. */
  async locked<T>(work: () => Promise<T>): Promise<T> {
    await this.prepare();
    const lock = `${this.file}.lock`;
    while (!(await this.take(lock))) await this.context.clock.sleep(LOCK_POLL_MS);
    try {
      return await work();
    } finally {
      await rm(lock, { force: true });
    }
  }

  private async take(lock: string): Promise<boolean> {
    try {
      await writeFile(lock, '', { flag: 'wx', mode: 0o600 });
      return true;
    } catch (error) {
      if (!hasCode(error, 'EEXIST')) throw error;
    }
    const held = await stat(lock).catch(() => undefined);
    if (held && Math.abs(this.context.clock.nowMs() - held.mtimeMs) > STALE_LOCK_MS) await rm(lock, { force: true });
    return false;
  }

  private async prepare(): Promise<void> {
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    await chmod(this.directory, 0o700);
  }
}
