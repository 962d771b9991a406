/**
 * Reads the agent's configuration. A flag overrides the environment, which overrides the file. The result is checked
 * before anything is touched, and frozen.
 */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { hasJoined } from '../security/ca/has-identity.js';
import { readTextFile } from '../base/text.js';
import { parseYaml } from '../base/yaml.js';
import { agentConfigSchema, type AgentConfig } from './config.js';

/** A setting that cannot be used; one line that names it. */
export class ConfigError extends Error {
  readonly code = 'ERR_CONFIG';
}

/** `dataDir` -> `SKEIN_DATA_DIR`. */
export const environmentName = (key: string): string =>
  `SKEIN_${key.replaceAll(/[A-Z]/g, (letter) => `_${letter}`).toUpperCase()}`;

/** `dataDir` -> `--data-dir`. */
const flagName = (key: string): string => `--${key.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;

/** Puts the sources together and checks them. Throws {@link ConfigError}. */
export function loadConfig(
  flags: Readonly<Record<string, unknown>>,
  environment: Readonly<Record<string, string | undefined>>,
  file: string | undefined,
  isRoot = process.getuid?.() === 0,
): AgentConfig {
  const fromEnvironment = Object.fromEntries(
    Object.keys(agentConfigSchema.shape)
      .map((key) => [key, environment[environmentName(key)]] as const)
      .filter(([, value]) => value !== undefined && value !== ''),
  );
  const given = Object.fromEntries(Object.entries(flags).filter(([, value]) => value !== undefined));
  // Docker's own variable applies unless a skein setting overrides it.
  const docker = environment['DOCKER_HOST'] ? { dockerHost: environment['DOCKER_HOST'] } : {};
  const merged: Record<string, unknown> = { ...docker, ...readConfigFile(file), ...fromEnvironment, ...given };
  const parsed = agentConfigSchema.safeParse({ ...merged, ...tokenFromFile(merged) });
  if (!parsed.success) {
    const sourceOf = (key: string) =>
      key in given ? flagName(key) : key in fromEnvironment ? environmentName(key) : (file ?? 'DOCKER_HOST');
    const problems = parsed.error.issues.map(({ path, message }) => {
      const key = String(path[0] ?? '');
      if (path.length === 0 || !(key in merged)) return `${file ?? 'the configuration'}: ${message}`;
      const value = key === 'join' ? '' : `, not ${JSON.stringify(merged[key])}`;
      return `${key}: ${message}${value} (${sourceOf(key)})`;
    });
    throw new ConfigError(`invalid configuration: ${problems.join('; ')}`);
  }
  // The machine's kubelet directory is root's. An agent that may not look into it could finish the teardown of no pod.
  const own = isRoot || 'kubeletDir' in merged ? {} : { kubeletDir: resolve(parsed.data.dataDir, 'kubelet') };
  return Object.freeze({ ...parsed.data, ...own });
}

/** A token in a file is not seen in `ps`. */
function tokenFromFile({ join, dataDir }: Record<string, unknown>): { readonly join?: string | undefined } {
  if (typeof join !== 'string' || !join.startsWith('@')) return {};
  const path = join.slice(1);
  try {
    return { join: readTextFile(path).trim() };
  } catch (cause) {
    // The file is deleted once it has been used.
    const directory = agentConfigSchema.shape.dataDir.safeParse(dataDir).data;
    if (!existsSync(path) && directory !== undefined && hasJoined(directory)) return { join: undefined };
    throw new ConfigError(`cannot read the token in ${path}: ${(cause as Error).message}`, { cause });
  }
}

function readConfigFile(file: string | undefined): Record<string, unknown> {
  if (file === undefined) return {};
  let content: unknown;
  try {
    content = parseYaml(readTextFile(file));
  } catch (error) {
    throw new ConfigError(`cannot read the configuration ${file}: ${(error as Error).message.split('\n')[0]}`, {
      cause: error,
    });
  }
  if (content === null || content === undefined) return {};
  if (typeof content !== 'object' || Array.isArray(content))
    throw new ConfigError(`${file} must hold a mapping of settings`);
  return content as Record<string, unknown>;
}
