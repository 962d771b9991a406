/** Chromium, as a user has it: every message of a page's console that is an error is kept. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { chromium, type Browser as Chromium, type BrowserContextOptions, type Page } from 'playwright-core';
import { findProgram } from './find-program.js';

const PROGRAMS = ['chromium', 'chromium-browser', 'google-chrome'];
const AXE = createRequire(import.meta.url).resolve('axe-core/axe.min.js');

/** Undefined where there is none. */
export const chromiumProgram = (): string | undefined => PROGRAMS.map((name) => findProgram(name)).find(Boolean);

export class Browser {
  private constructor(private readonly chromium: Chromium) {}

  static async open(program: string, ...flags: string[]): Promise<Browser> {
    // Root may not use its sandbox.
    return new Browser(
      await chromium.launch({ executablePath: program, args: ['--no-sandbox', '--disable-gpu', ...flags] }),
    );
  }

  /** A page with a session of its own. */
  async page(options: BrowserContextOptions = {}): Promise<{ readonly page: Page; readonly errors: string[] }> {
    const context = await this.chromium.newContext({ ignoreHTTPSErrors: true, ...options });
    context.setDefaultTimeout(30_000);
    const page = await context.newPage();
    const errors: string[] = [];
    page.on('console', (message) => {
      // What the server refuses is told as well, and is the page's to deal with.
      const failed = message.text().startsWith('Failed to load resource');
      if (message.type() === 'error' && !failed) errors.push(message.text());
    });
    page.on('pageerror', (error) => errors.push(error.message));
    return { page, errors };
  }

  close(): Promise<void> {
    return this.chromium.close();
  }
}

interface AxeResult {
  readonly violations: readonly {
    readonly id: string;
    readonly help: string;
    readonly nodes: readonly { readonly html: string; readonly failureSummary?: string }[];
  }[];
}

/** Holds what is shown to WCAG 2.2 A and AA, as far as axe-core can tell. `SKEIN_SCREENSHOTS=DIR` keeps pictures. */
export async function assertAccessible(page: Page, what: string): Promise<void> {
  const pictures = process.env['SKEIN_SCREENSHOTS'];
  if (pictures) await page.screenshot({ path: `${pictures}/${what}.png`, fullPage: true });
  const source = readFileSync(AXE, 'utf8');
  // The page's policy lets nobody add scripts; the debugger may.
  if (!(await page.evaluate('"axe" in window'))) await page.evaluate(source);
  const result = (await page.evaluate(
    `axe.run(document, { runOnly: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa', 'best-practice'] })`,
  )) as AxeResult;
  const found = result.violations.map(
    ({ id, help, nodes }) =>
      `${id}: ${help}\n${nodes
        .slice(0, 3)
        .map(({ html, failureSummary }) => `  ${html.slice(0, 200)}\n  ${failureSummary ?? ''}`)
        .join('\n')}`,
  );
  assert.deepEqual(found, [], `${what} is not accessible:\n${found.join('\n')}`);
}
