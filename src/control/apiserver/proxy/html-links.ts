/**
 * Links of a page that is shown below another path than its server believes: those that begin at its root are moved
 * below `prefix`. What is rewritten, and what not, is upstream's list. Works on a stream, tag by tag, and never parses
 * more of the page.
 */
import { Transform, type TransformCallback } from 'node:stream';

export interface PageSource {
  /** The path that maps to the server's root, without a trailing slash. */
  readonly prefix: string;
  /** How the server is called: in the request that it got, and by the client. */
  readonly hosts: readonly string[];
}

const LINK = /^(?:[a-z][a-z\d+.-]*:)?(?:\/\/([^/?#]*))?(\/.*)?$/is;

/** The link as the client has to follow it. Links to other hosts and relative ones are right as they are. */
export function movedLink(link: string, { prefix, hosts }: PageSource): string {
  const [, host, path] = LINK.exec(link) ?? [];
  if (path === undefined || (host !== undefined && !hosts.includes(host))) return link;
  return path === prefix || path.startsWith(`${prefix}/`) ? path : `${prefix}${path}`;
}

const SOURCE = ['src'];
const REFERENCE = ['href'];
const CITATION = ['cite'];
const LINKS: Readonly<Record<string, readonly string[]>> = {
  a: REFERENCE,
  applet: ['codebase'],
  area: REFERENCE,
  audio: SOURCE,
  base: REFERENCE,
  blockquote: CITATION,
  body: ['background'],
  button: ['formaction'],
  command: ['icon'],
  del: CITATION,
  embed: SOURCE,
  form: ['action'],
  frame: ['longdesc', 'src'],
  head: ['profile'],
  html: ['manifest'],
  iframe: ['longdesc', 'src'],
  img: ['longdesc', 'src', 'usemap'],
  input: ['src', 'usemap', 'formaction'],
  ins: CITATION,
  link: REFERENCE,
  object: ['classid', 'codebase', 'data', 'usemap'],
  q: CITATION,
  script: SOURCE,
  source: SOURCE,
  video: ['poster', 'src'],
};

/** Elements whose whole content is text, even if it looks like markup. */
const RAW_TEXT = new Set(['iframe', 'noembed', 'noframes', 'script', 'style', 'textarea', 'title', 'xmp']);
const COMMENT_END = '-->';
/** Bytes of one tag; a longer one is passed on as it is. */
const MAX_TAG = 64 * 1024;
/**
 * An unfinished tag that is longer is parsed again only when it has doubled, or a page sent byte by byte would take
 * quadratic time.
 */
const SHORT_TAG = 256;

/** The tag that begins at `from` with its links moved, and where it ends; undefined when it does not end here. */
function tagAt(
  text: string,
  from: number,
  source: PageSource,
): { readonly name: string; readonly tag: string; readonly end: number } | undefined {
  const upTo = (at: number, stop: RegExp) => {
    stop.lastIndex = at;
    return stop.exec(text)?.index ?? text.length;
  };
  let at = upTo(from + 1, /[\s/>]/g);
  const name = text.slice(from + 1, at).toLowerCase();
  const links = Object.hasOwn(LINKS, name) ? (LINKS[name] ?? []) : [];
  let tag = '';
  let copied = from;
  while (at < text.length) {
    at = upTo(at, /[^\s/]/g);
    if (text[at] === '>') return { name, tag: tag + text.slice(copied, at + 1), end: at + 1 };
    const attributeFrom = at;
    at = upTo(at + 1, /[\s/>=]/g);
    const attribute = text.slice(attributeFrom, at).toLowerCase();
    const equals = upTo(at, /\S/g);
    if (text[equals] !== '=') continue;
    at = upTo(equals + 1, /\S/g);
    const quote = text[at] === '"' || text[at] === "'" ? text[at] : undefined;
    const valueFrom = quote ? at + 1 : at;
    const valueTo = quote ? text.indexOf(quote, valueFrom) : upTo(at, /[\s>]/g);
    if (valueTo < 0) return undefined;
    at = quote ? valueTo + 1 : valueTo;
    if (!links.includes(attribute)) continue;
    const value = text.slice(valueFrom, valueTo);
    const moved = movedLink(value.trim(), source);
    if (moved === value.trim()) continue;
    tag += text.slice(copied, valueFrom) + moved;
    copied = valueTo;
  }
  return undefined;
}

/**
 * Bytes are taken for characters of their own: what is not ASCII passes unchanged, in every encoding that has ASCII.
 */
export class HtmlLinks extends Transform {
  private waiting = '';
  /** What ends the text that is being passed on as it is: a comment, a script. */
  private until: string | undefined;
  /** The length of `waiting` at which it is parsed again. */
  private parseAt = 0;

  constructor(private readonly source: PageSource) {
    super();
  }

  override _transform(bytes: Buffer, _encoding: string, callback: TransformCallback): void {
    this.waiting += bytes.toString('latin1');
    if (this.waiting.length >= this.parseAt) this.pass(false);
    callback();
  }

  override _flush(callback: TransformCallback): void {
    this.pass(true);
    callback();
  }

  private pass(last: boolean): void {
    const text = this.waiting;
    const lowerCase = text.toLowerCase();
    let output = '';
    let at = 0;
    for (;;) {
      const next = this.until === undefined ? this.markup(text, at) : this.raw(text, lowerCase, at);
      if (!next) break;
      output += next.output;
      at = next.end;
    }
    this.waiting = text.slice(at);
    if (last || this.waiting.length > MAX_TAG) {
      output += this.waiting;
      this.waiting = '';
    }
    this.parseAt = this.waiting.length > SHORT_TAG ? 2 * this.waiting.length : 0;
    if (output !== '') this.push(Buffer.from(output, 'latin1'));
  }

  /** The next piece of what is passed on unread; undefined when more has to come first. */
  private raw(text: string, lowerCase: string, at: number): { output: string; end: number } | undefined {
    const { until = '' } = this;
    const end = lowerCase.indexOf(until, at);
    if (end >= 0) this.until = undefined;
    const to = end >= 0 ? end + until.length : Math.max(at, text.length - until.length + 1);
    return to === at ? undefined : { output: text.slice(at, to), end: to };
  }

  /** The text up to the next tag, or that tag. */
  private markup(text: string, at: number): { output: string; end: number } | undefined {
    if (at >= text.length) return undefined;
    const open = text.indexOf('<', at);
    if (open !== at) return { output: text.slice(at, open < 0 ? undefined : open), end: open < 0 ? text.length : open };
    if (text.startsWith('<!--', at)) {
      this.until = COMMENT_END;
      return { output: '<!--', end: at + 4 };
    }
    // The input is still too short to decide.
    if ('<!--'.startsWith(text.slice(at))) return undefined;
    if (!/[a-z]/i.test(text[at + 1] ?? '')) return { output: '<', end: at + 1 };
    const found = tagAt(text, at, this.source);
    if (found && RAW_TEXT.has(found.name)) this.until = `</${found.name}`;
    return found && { output: found.tag, end: found.end };
  }
}
