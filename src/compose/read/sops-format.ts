/** Recognises the files that SOPS writes by their metadata, whatever their names. Pure. */
import { decodeText, TextEncodingError } from '../../base/text.js';

/** The binary form is JSON too. */
export type SopsFormat = 'dotenv' | 'ini' | 'json' | 'yaml';

function textOf(bytes: Buffer): string {
  // PowerShell's `>` writes UTF-16.
  if (!bytes.subarray(0, 4).includes(0)) return bytes.includes('sops') ? bytes.toString() : '';
  try {
    return decodeText(bytes);
  } catch (error) {
    if (error instanceof TextEncodingError) return '';
    throw error;
  }
}

export function sopsFormatOf(bytes: Buffer): SopsFormat | undefined {
  const text = textOf(bytes);
  if (/^sops_(mac=ENC|age__list_)/m.test(text)) return 'dotenv';
  if (!text.includes('ENC[AES256_GCM,data:')) return undefined;
  if (text.trimStart().startsWith('{')) return /"sops" ?: ?\{/.test(text) ? 'json' : undefined;
  if (/^sops:\r?$/m.test(text)) return 'yaml';
  return /^\[sops\]\r?$/m.test(text) ? 'ini' : undefined;
}

/** Docker Compose does not decrypt either, so such a file is used all the same. */
export const ciphertextWarning = (file: string): string =>
  `${file} is encrypted with SOPS, and is used as it is; only skein git decrypts it`;
