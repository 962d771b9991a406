/**
 * What was last known of each other node, on disk. The mesh knows a peer only once it has connected, and a restarted
 * agent must not take a tunnel down, or fall back to clear text, because the agent at the other end happens to be down
 * too.
 */
import { readFile, rename, writeFile } from 'node:fs/promises';
import { isRecord } from '../../../base/is-record.js';
import { errorText, type Logger } from '../../../base/log.js';
import { parseEndpoint, type Endpoint } from '../wireguard/endpoints.js';
import { isMtu, parseAnnouncement, type Counterpart } from './mesh.js';
import { parsePath, type Path } from './pair.js';

export interface SavedPath {
  readonly node: string;
  readonly id: string | undefined;
  readonly says: Counterpart;
  readonly path: Path | undefined;
  readonly mtu: number | undefined;
  readonly endpoint: Endpoint | undefined;
}

/** The value that the file uses for a `legacy` agent. */
const LEGACY = 'released';

function parseSaved(value: unknown): SavedPath[] {
  if (!isRecord(value) || typeof value['node'] !== 'string') return [];
  const { node, id, says, path, mtu, endpoint } = value;
  return [
    {
      node,
      id: typeof id === 'string' ? id : undefined,
      says: says === LEGACY ? 'legacy' : says === 'removed' ? says : parseAnnouncement(says),
      path: parsePath(path),
      mtu: isMtu(mtu) ? mtu : undefined,
      endpoint: parseEndpoint(endpoint),
    },
  ];
}

export class SavedPaths {
  private written = '';

  constructor(
    private readonly file: string,
    private readonly log: Logger,
  ) {}

  async load(): Promise<Map<string, SavedPath>> {
    try {
      this.written = await readFile(this.file, 'utf8');
      return new Map((JSON.parse(this.written) as unknown[]).flatMap(parseSaved).map((saved) => [saved.node, saved]));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') {
        this.log.warn('the saved paths to other nodes are unreadable and are ignored', { error: errorText(error) });
      }
      return new Map();
    }
  }

  /** A full disk must not stop routing, so a failure is only logged. */
  async save(paths: readonly SavedPath[]): Promise<void> {
    const text = JSON.stringify(paths.map((one) => (one.says === 'legacy' ? { ...one, says: LEGACY } : one)));
    if (text === this.written) return;
    this.written = text;
    try {
      await writeFile(`${this.file}.new`, text);
      await rename(`${this.file}.new`, this.file);
    } catch (error) {
      this.log.warn('cannot save the paths to other nodes', { error: errorText(error) });
    }
  }
}
