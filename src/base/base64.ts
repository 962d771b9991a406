const IS_DIGIT = new Uint8Array(128);
for (const digit of 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/')
  IS_DIGIT[digit.charCodeAt(0)] = 1;

/**
 * Where a text stops being padded base64 (RFC 4648, section 4), or undefined if it is valid. A regular expression takes
 * four times as long on compressed data, which is much of the time for writing a large Secret.
 */
export function base64ErrorAt(text: string): number | undefined {
  const { length } = text;
  let digits = 0;
  while (digits < length && IS_DIGIT[text.charCodeAt(digits)] === 1) digits++;
  if (length % 4 === 0 && '=='.startsWith(text.slice(digits))) return undefined;
  return digits < length ? digits : length - (length % 4);
}
