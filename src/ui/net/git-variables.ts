/** Changes one variable of a Git source, as `skein git env` does. */
import { dataOf, KEYS, requested, runnerNamespace, SETTINGS, settingsIn } from '../../api/skein/git-sources.js';
import { variablesIn, withVariables } from '../../api/skein/git-variables.js';
import type { ConfigMap, Secret } from '../../api/types/core-v1.js';
import { CONFIG_MAPS, SECRETS } from '../kinds.js';
import { pathOf } from '../model/kinds.js';
import { decoded } from '../model/variables.js';
import type { Api } from './api.js';

const encoded = (text: string) =>
  btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(''));

export interface VariableChange {
  readonly source: string;
  /** The key in the source's Secret. */
  readonly key: string;
  readonly name: string;
  /** What the page showed. */
  readonly seen: string | undefined;
  /** Undefined removes the variable. */
  readonly value: string | undefined;
}

/** Each write names the version that it has read, so it fails rather than undo another's change. */
export async function changeVariable(api: Api, { source, key, name, seen, value }: VariableChange): Promise<void> {
  const keysPath = pathOf(SECRETS, runnerNamespace(source), KEYS);
  const keys = await api.json<Secret>(keysPath);
  const before = keys.data?.[key];
  if (variablesIn(before ? decoded(before) : undefined).get(name) !== seen)
    throw new Error(`Someone else has changed ${name} meanwhile, so nothing was done. Check its value, and try again.`);
  const after = withVariables(before ? decoded(before) : undefined, new Map([[name, value]]));
  await api.json(keysPath, { method: 'PUT', body: { ...keys, data: { ...keys.data, [key]: encoded(after) } } });
  const settingsPath = pathOf(CONFIG_MAPS, runnerNamespace(source), SETTINGS);
  const object = await api.json<ConfigMap>(settingsPath);
  const settings = settingsIn(object);
  if (settings) await api.json(settingsPath, { method: 'PUT', body: { ...object, data: dataOf(requested(settings)) } });
}
