import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { API_DOC_PATH, apiDocument } from '../../../scripts/generate-api-doc.js';

describe('docs/reference/api-reference.md', () => {
  it('lists the kinds and routes that are served', () => {
    const document = apiDocument();
    assert.match(document, /^\| `apps\/v1` \| .*Deployment/m);
    assert.match(document, /^\| `POST tokens` \| creates a join token \| path \| 64 KiB \| 1 min \|$/m);
    assert.equal(readFileSync(API_DOC_PATH, 'utf8'), document, 'run: npx tsx scripts/generate-api-doc.ts');
  });
});
