import assert from 'node:assert/strict';
import { filesOutsideNode } from '../../../../src/node/images/self-image.js';

describe('the image skein/self', () => {
  it("holds the modules and the roots of trust that a distribution's Node.js reads from files", () => {
    const [lexer, roots] = ['/usr/share/nodejs/cjs-module-lexer/lexer.js', '/etc/pki/tls/certs/ca-bundle.crt'];
    const defines = ['NODE_OPENSSL_CERT_STORE', `NODE_SHARED_BUILTIN_CJS_MODULE_LEXER_LEXER_PATH=${lexer}`];
    const exists = (path: string) => [lexer, roots].includes(path);
    assert.deepEqual(filesOutsideNode(defines, exists), { files: [lexer, roots], env: [`SSL_CERT_FILE=${roots}`] });
    assert.deepEqual(filesOutsideNode(['ICU_NO_USER_DATA_OVERRIDE'], exists), { files: [], env: [] });
  });
});
