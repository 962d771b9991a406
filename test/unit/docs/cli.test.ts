import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { CLI_DOC_PATH, cliDocument } from '../../../scripts/generate-cli-doc.js';

describe('docs/reference/cli.md', () => {
  it('matches the help texts', async function () {
    this.timeout(60_000);
    const document = await cliDocument();
    assert.match(document, /^### skein token create$/m);
    assert.equal(readFileSync(CLI_DOC_PATH, 'utf8'), document, 'run: npx tsx scripts/generate-cli-doc.ts');
  });
});
