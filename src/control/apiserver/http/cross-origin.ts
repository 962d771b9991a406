/** Pages of other sites that may use the API in a browser (CORS), as upstream's `--cors-allowed-origins`. */
import type { RE2JS } from 're2js';
import { compilePattern } from '../../../api/patterns.js';
import type { ApiRequest, ApiResponse } from './messages.js';

const HEADERS: Readonly<Record<string, string>> = {
  'Access-Control-Allow-Methods': 'POST, GET, OPTIONS, PUT, DELETE, PATCH',
  'Access-Control-Allow-Headers':
    'Content-Type, Content-Length, Accept-Encoding, X-CSRF-Token, Authorization, X-Requested-With, If-Modified-Since',
  'Access-Control-Expose-Headers': 'Date',
  'Access-Control-Allow-Credentials': 'true',
};

/** What is wrong with a pattern; undefined when nothing is. */
export function originPatternProblem(pattern: string): string | undefined {
  const at = `${JSON.stringify(pattern)} `;
  try {
    compilePattern(pattern);
  } catch (error) {
    return `${at}is no regular expression: ${error instanceof Error ? error.message : String(error)}`;
  }
  if (!/\^|\/\//.test(pattern)) return `${at}does not pin the start of the host's name, by ^ or //`;
  if (!/\$|:(?!\/\/)/.test(pattern)) return `${at}does not pin the end of the host's name, by $ or :`;
  return undefined;
}

export class CrossOrigin {
  private readonly patterns: readonly RE2JS[];

  constructor(patterns: readonly string[]) {
    this.patterns = patterns.map(compilePattern);
  }

  /**
   * Tells the browser that the page may read the response. Returns true for a preflight request, which has then been
   * answered.
   */
  answer(request: ApiRequest, response: ApiResponse): boolean {
    const { origin } = request.headers;
    if (origin === undefined || !this.patterns.some((pattern) => pattern.matcher(origin).find())) return false;
    response.setHeader('Access-Control-Allow-Origin', origin);
    for (const [name, value] of Object.entries(HEADERS)) response.setHeader(name, value);
    if (request.method !== 'OPTIONS') return false;
    response.writeHead(204).end('');
    return true;
  }
}
