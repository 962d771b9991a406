import assert from 'node:assert/strict';
import { listenerProblems } from '../../../../scripts/check/listeners.mjs';

describe('the rule for listeners', () => {
  const isRefused = (code: string, file = 'src/features/new/server.ts') => listenerProblems(file, code).length > 0;

  it('refuses every way to make one outside the factory', () => {
    for (const code of [
      "import { connect,\n  createServer as make } from 'node:net';",
      "import { createSocket } from 'dgram';",
      "import { Server } from 'node:http';",
      "import * as http2 from 'node:http2';",
      "import https, { request } from 'node:https';",
      "export { createServer } from 'node:tls';",
      "const { createServer } = await import('node:http');",
    ])
      assert.ok(isRefused(code), code);
  });

  it('accepts clients and types', () => {
    assert.ok(!isRefused("import { connect, type Server } from 'node:net';\nimport type { Server } from 'node:http';"));
    assert.ok(!isRefused("import { ServerResponse } from 'node:http';"));
  });

  it('refuses an exemption that is no longer needed', () => assert.ok(isRefused('', 'src/node/dns/forwarder.ts')));
});
