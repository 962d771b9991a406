/**
 * Deletes the file of `--join @FILE` once the machine has joined: anyone who reads a token can join another machine
 * until it expires.
 */
import { readFile, rm, stat, writeFile } from 'node:fs/promises';
import { parseDocument } from 'yaml';
import { renameForGood } from '../base/directories.js';
import { formatToken, parseToken } from '../security/ca/token.js';

export interface UsedToken {
  /** The token itself. */
  readonly token: string;
  /** `join` as a flag or the environment gave it, if one did. */
  readonly given: unknown;
  readonly configFile: string | undefined;
}

const fileOf = (join: unknown) => (typeof join === 'string' && join.startsWith('@') ? join.slice(1) : undefined);

/**
 * Where the configuration file names the token's file, it gets the token without its secret instead. So an earlier
 * release still starts after a rollback, and a machine whose data directory was emptied asks for a new token and does
 * not found a cluster of its own.
 */
export async function deleteTokenFile({ token, given, configFile }: UsedToken): Promise<void> {
  const config = !given && configFile !== undefined ? parseDocument(await readFile(configFile, 'utf8')) : undefined;
  const path = fileOf(config ? config.get('join') : given);
  // This skips /dev/stdin and pipes.
  if (path === undefined || !(await stat(path)).isFile() || /^\/(dev|proc)\//.test(path)) return;
  try {
    if (config && configFile !== undefined) {
      config.set('join', formatToken({ ...parseToken(token, 0), secret: '' }));
      await writeFile(`${configFile}.new`, config.toString({ lineWidth: 0 }), {
        mode: (await stat(configFile)).mode,
        flush: true,
      });
      await renameForGood(`${configFile}.new`, configFile);
    }
  } finally {
    await rm(path);
  }
}
