/** An archive that no machine can unpack, because it is malformed or exceeds a limit. Trying again does not help. */
export class ArchiveError extends Error {
  readonly code = 'ERR_UNUSABLE_ARCHIVE';
}

/** A request that this machine does not carry out in its present state. Nothing was changed. */
export class Refusal extends Error {
  readonly code = 'ERR_VOLUME_REFUSED';
}

/** A path of the machine that has nothing for a backup to save. */
export class NoData extends Error {
  readonly code = 'ERR_NO_DATA';
}

/** A file name for a message. Names are kept as Latin-1 strings, one character for each byte. */
export function shownName(name: string): string {
  const text = Buffer.from(name, 'latin1').toString();
  return JSON.stringify(text.length > 120 ? `${text.slice(0, 60)}…${text.slice(-60)}` : text);
}
