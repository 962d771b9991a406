/** The service's settings as people save them, to be changed with their comments and order kept. */
import { existsSync } from 'node:fs';
import { isMap, parseDocument, type Document } from 'yaml';
import { yamlFailure } from '../base/pasted-yaml.js';
import { readTextFile } from '../base/text.js';
import { CONFIG } from '../installation/layout.js';
import { CliError, systemText } from './failure.js';

/** Empty when there is no file. Throws a {@link CliError} for one that cannot be changed. */
export function readSettings(file = CONFIG): Document {
  const refuse = (why: string, cause?: unknown) =>
    new CliError(`cannot read the configuration ${file}: ${why}`, 2, { cause });
  let text: string;
  try {
    text = existsSync(file) ? readTextFile(file) : '';
  } catch (cause) {
    throw refuse(systemText(cause), cause);
  }
  const document = parseDocument(text);
  const [error] = document.errors;
  if (error) throw refuse(yamlFailure(text, error.message), error);
  if (document.contents !== null && !isMap(document.contents)) throw refuse('it must hold a mapping of settings');
  return document;
}
