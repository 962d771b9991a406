/**
 * `/logs/`: the machine's own log files, as folders to browse and files to read. Nothing outside the folder is served.
 */
import { createReadStream } from 'node:fs';
import { readdir, realpath, stat } from 'node:fs/promises';
import type { ServerResponse } from 'node:http';
import { join, sep } from 'node:path';
import { pipeline } from 'node:stream/promises';

const PREFIX = '/logs';
const ESCAPES: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&#34;',
  "'": '&#39;',
};

const inHtml = (text: string) => text.replace(/[&<>"']/g, (char) => ESCAPES[char] ?? char);

/** Answers for a path that begins with `/logs`. */
export async function sendSystemLog(
  pathname: string,
  method: string | undefined,
  response: ServerResponse,
  root = '/var/log',
): Promise<void> {
  const refuse = (code: number, text: string) =>
    void response.writeHead(code, { 'Content-Type': 'text/plain; charset=utf-8' }).end(text);
  if (method !== 'GET' && method !== 'HEAD') return refuse(405, 'method not allowed\n');
  const asked = decodeURIComponent(pathname.slice(PREFIX.length));
  const path = await realpath(join(root, asked)).catch(() => undefined);
  const top = await realpath(root).catch(() => root);
  const found = path !== undefined && (path === top || path.startsWith(top + sep)) ? await stat(path) : undefined;
  if (!found || path === undefined) return refuse(404, '404 page not found\n');
  if (found.isDirectory()) {
    if (!pathname.endsWith('/')) {
      // Relative: the path may be another one for the client.
      const name = pathname.split('/').at(-1) ?? '';
      return void response.writeHead(301, { Location: `${name}/` }).end();
    }
    const entries = await readdir(path, { withFileTypes: true });
    const names = entries.map((entry) => (entry.isDirectory() ? `${entry.name}/` : entry.name));
    const lines = names
      .toSorted((a, b) => (a < b ? -1 : 1))
      .map((name) => `<a href="${inHtml(encodeURI(name).replace(/[?#]/g, encodeURIComponent))}">${inHtml(name)}</a>\n`);
    return void response
      .writeHead(200, { 'Content-Type': 'text/html; charset=utf-8' })
      .end(`<!doctype html>\n<pre>\n${lines.join('')}</pre>\n`);
  }
  if (!found.isFile()) return refuse(404, '404 page not found\n');
  response.writeHead(200, { 'Content-Type': 'text/plain; charset=utf-8' });
  if (method === 'HEAD') return void response.end();
  // Read only up to the current size: a file that keeps growing would never end.
  const file = createReadStream(path, found.size > 0 ? { end: found.size - 1 } : {});
  await pipeline(file, response).catch(() => response.destroy());
}
