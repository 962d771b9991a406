/** The `yaml` package, loaded when it is first needed. An agent whose clients send JSON or Protobuf never needs it. */
import { createRequire } from 'node:module';
import type * as Yaml from 'yaml';
import { yamlFailure } from './pasted-yaml.js';

let loaded: typeof Yaml | undefined;

export const yaml = (): typeof Yaml => (loaded ??= createRequire(import.meta.url)('yaml') as typeof Yaml);

/** Parses a file that a person wrote. Throws one line, which names the likely cause. */
export function parseYaml(text: string): unknown {
  try {
    return yaml().parse(text);
  } catch (cause) {
    throw new Error(yamlFailure(text, (cause as Error).message), { cause });
  }
}
