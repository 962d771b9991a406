/** What this machine's Docker has. Only commands that read are run, so nothing is created or stopped. */
import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { CliContext } from '../../context.js';
import { CliError, systemText } from '../../failure.js';
import { printable } from '../../printers/printable.js';

const MAX_OUTPUT_BYTES = 256 * 2 ** 20;
const NAMES_AT_ONCE = 200;

/** The fields have the names of the Engine API. */
export interface DockerMount {
  readonly Type: string;
  readonly Name?: string;
  readonly Source: string;
  readonly Destination: string;
  readonly RW: boolean;
}

export interface DockerContainer {
  readonly Name: string;
  readonly Image: string;
  readonly State: { readonly Running: boolean };
  readonly Config: { readonly Labels: Readonly<Record<string, string>> | null };
  readonly HostConfig: {
    readonly RestartPolicy?: { readonly Name: string };
    readonly PortBindings?: Readonly<Record<string, readonly { readonly HostPort: string }[] | null>> | null;
  };
  readonly Mounts: readonly DockerMount[];
}

export interface DockerVolume {
  readonly Name: string;
  readonly Driver: string;
  readonly Mountpoint: string;
  readonly Labels: Readonly<Record<string, string>> | null;
  readonly Options: Readonly<Record<string, string>> | null;
}

interface DockerInfo {
  readonly ID?: string;
  readonly Name?: string;
  readonly DockerRootDir?: string;
  readonly SecurityOptions?: readonly string[] | null;
}

export const projectOf = (labels: DockerVolume['Labels']): string | undefined => labels?.['com.docker.compose.project'];
export const serviceNameOf = ({ Config }: DockerContainer): string =>
  Config.Labels?.['com.docker.compose.service'] ?? '';
export const replicaOf = ({ Config }: DockerContainer): number =>
  Number(Config.Labels?.['com.docker.compose.container-number']);
/** Whether `docker compose run` made it. */
export const isOneOff = ({ Config }: DockerContainer): boolean =>
  Config.Labels?.['com.docker.compose.oneoff'] === 'True';
export const nameOf = ({ Name }: DockerContainer): string => Name.replace(/^\//, '');

export class Docker {
  constructor(private readonly env: CliContext['env']) {}

  /** Throws unless the paths and owners that the engine reports are those of this machine. */
  async checkLocal(): Promise<void> {
    const info = JSON.parse(await this.run('info', '--format', '{{json .}}')) as DockerInfo;
    // Engines before 23.0 keep no such file.
    const id = await readFile(join(info.DockerRootDir ?? '', 'engine-id'), 'utf8').catch(() => undefined);
    if (id === undefined ? info.Name !== hostname() : id.trim() !== info.ID) {
      throw new CliError(
        printable(
          `the Docker Engine ${info.Name} keeps its volumes on another machine or in a virtual one; run skein up --import there`,
        ),
      );
    }
    if (info.SecurityOptions?.some((option) => /^name=(userns|rootless)/.test(option)))
      throw new CliError(
        '--import cannot read from a rootless Docker or one with userns-remap: its files have other owners',
      );
  }

  async containers(): Promise<DockerContainer[]> {
    return this.inspect('container', await this.lines('ps', '--all', '--quiet', '--no-trunc'));
  }

  async volumes(): Promise<DockerVolume[]> {
    return this.inspect('volume', await this.lines('volume', 'ls', '--quiet'));
  }

  /** The digests under which registries have the image. Undefined if this machine lacks it. */
  async digestsOf(image: string): Promise<string[] | undefined> {
    const [found] = await this.inspect<{ readonly RepoDigests: readonly string[] | null }>('image', [image]);
    return found && (found.RepoDigests ?? []).map((one) => one.slice(one.indexOf('@') + 1));
  }

  /** Leaves out what does not exist, or no longer does. */
  private async inspect<T>(kind: string, names: readonly string[]): Promise<T[]> {
    const found: T[] = [];
    for (let at = 0; at < names.length; at += NAMES_AT_ONCE)
      found.push(...(JSON.parse(await this.run(kind, 'inspect', '--', ...names.slice(at, at + NAMES_AT_ONCE))) as T[]));
    return found;
  }

  private async lines(...args: string[]): Promise<string[]> {
    return (await this.run(...args)).split('\n').filter(Boolean);
  }

  private async run(...args: string[]): Promise<string> {
    try {
      return (await promisify(execFile)('docker', args, { env: this.env, maxBuffer: MAX_OUTPUT_BYTES })).stdout;
    } catch (cause) {
      const { stdout = '', stderr = '' } = cause as { stdout?: string; stderr?: string };
      const complaints = stderr.split('\n').filter(Boolean);
      const isMissing = (line: string) => /no such (container|volume|image)/i.test(line);
      if (complaints.length > 0 && complaints.every(isMissing)) return stdout;
      throw new CliError(printable(`--import cannot ask Docker: ${complaints[0] ?? systemText(cause)}`), 1, { cause });
    }
  }
}
