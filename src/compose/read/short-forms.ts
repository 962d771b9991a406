/** The one-line syntaxes of commands, ports, mounts and devices. */
import { isIP } from 'node:net';
import { errorAt, quote, type Place, type Warn } from '../problems.js';
import { mappingAt, withEntries, type Tree } from './tree.js';

export const MAX_PORTS = 1_000;

/**
 * Splits a command as Compose does: quotes and backslashes count, nothing is expanded, and a shell's operator ends it.
 * A command substitution is kept as it is written.
 */
export function commandWords(text: string, at: Place, warn: Warn): string[] {
  const words: string[] = [];
  let word: string | undefined;
  let mark = '';
  /** What ends the command substitution that is open. */
  let closer = '';
  let isEscaped = false;
  let previous = '';
  for (const char of text) {
    if (closer !== '') [word, closer] = [word + char, char === closer ? '' : closer];
    else if (isEscaped) [word, isEscaped] = [(word ?? '') + (char === 'n' ? '\n' : char === 't' ? '\t' : char), false];
    else if (char === '\\' && mark !== "'") isEscaped = true;
    else if (char === mark) mark = '';
    else if (mark !== '') word += char;
    else if (char === '"' || char === "'") [word, mark] = [word ?? '', char];
    else if (char === '`') [word, closer] = [(word ?? '') + char, char];
    else if (char === '(' && previous === '$') [word, closer] = [word + char, ')'];
    else if (' \t\r\n'.includes(char)) {
      if (word !== undefined) words.push(word);
      word = undefined;
    } else if (';&|<>'.includes(char)) {
      warn(at, `the command ends before "${char}", as in Docker Compose; run it with sh -c to use a shell`);
      // The number of a file descriptor.
      if (char === '>' && /^\d+$/.test(word ?? '')) word = undefined;
      break;
    } else word = (word ?? '') + char;
    previous = char;
  }
  if (mark !== '' || closer !== '' || isEscaped)
    throw errorAt(at, 'the command has an unclosed quote or substitution, or ends in a backslash');
  return word === undefined ? words : [...words, word];
}

/** `80` or `8000-8010`. */
export function portRange(text: string, at: Place, lowest = 1): number[] {
  const [, from, to = from] = /^(\d{1,5})(?:-(\d{1,5}))?$/.exec(text) ?? [];
  const [first, last] = [Number(from), Number(to)];
  if (!(first >= lowest && first <= last && last <= 65_535))
    throw errorAt(at, `${quote(text)} is not a port or a range of ports`);
  if (last - first >= MAX_PORTS) throw errorAt(at, `the range ${text} has more than ${MAX_PORTS} ports`);
  return Array.from({ length: last - first + 1 }, (_, i) => first + i);
}

/** `[[IP:]PUBLISHED:]TARGET[/PROTOCOL]`; one entry for each target port. */
export function shortPorts(text: string, at: Place): Tree[] {
  const [addresses = '', protocol = '', ...extra] = text.split('/');
  const parts = addresses.split(':');
  const targets = portRange(parts.pop() ?? '', at);
  const published = parts.pop() ?? '';
  const ip = parts.join(':').replace(/^\[(.*)\]$/, '$1');
  const sources = published === '' ? [] : portRange(published, at, 0);
  const fits = sources.length === 0 || targets.length === 1 || sources.length === targets.length;
  if (!fits || extra.length > 0 || (ip !== '' && !isIP(ip)))
    throw errorAt(at, `${quote(text)} is not a valid port mapping`);
  return targets.map((target, i) =>
    mappingAt(at, {
      host_ip: ip || undefined,
      target,
      published: targets.length === 1 && sources.length > 1 ? published : sources[i]?.toString(),
      protocol: protocol.toLowerCase() || 'tcp',
    }),
  );
}

const PROPAGATIONS = ['shared', 'slave', 'private', 'rshared', 'rslave', 'rprivate'];
const WITHOUT_EFFECT = ['rw', 'cached', 'delegated', 'consistent'];

/** `[SOURCE:]TARGET[:OPTIONS]` */
export function shortMount(text: string, at: Place, warn: Warn): Tree {
  if (/^[A-Za-z]:(\\|\/[^:]*:\/)/.test(text))
    throw errorAt(at, `${quote(text)} is a Windows path; write it relative to the project`);
  const parts = text.split(':');
  if (parts.length > 3 || parts.includes(''))
    throw errorAt(at, `${quote(text)} is not a valid mount: expected [SOURCE:]TARGET[:OPTIONS]`);
  const [source = '', target, optionText] = parts;
  if (target === undefined) return mappingAt(at, { type: 'volume', target: source });
  const options = optionText?.split(',') ?? [];
  const unknown = options.find((one) => !['ro', 'z', 'Z', 'nocopy', ...PROPAGATIONS, ...WITHOUT_EFFECT].includes(one));
  if (unknown !== undefined) {
    const access = options.includes('ro') ? '' : ', so the mount is writable';
    warn(at, `the mount option ${quote(unknown)} is ignored, as in Docker Compose${access}`);
  }
  const type = /^[./~]/.test(source) ? 'bind' : 'volume';
  const details =
    type === 'bind'
      ? {
          propagation: options.find((one) => PROPAGATIONS.includes(one)),
          selinux: options.find((one) => one === 'z' || one === 'Z'),
        }
      : { nocopy: options.includes('nocopy') || undefined };
  const mount = mappingAt(at, { type, source, target, read_only: options.includes('ro') || undefined });
  return withEntries(mount, [[type, mappingAt(at, details)]]);
}

/** `SOURCE[:TARGET[:PERMISSIONS]]` */
export function shortDevice(text: string, at: Place): Tree {
  const [source = '', target = source, permissions = 'rwm', ...extra] = text.split(':');
  if (source === '' || extra.length > 0) throw errorAt(at, `${quote(text)} is not a valid device`);
  return mappingAt(at, { source, target, permissions });
}
