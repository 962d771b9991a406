import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { decodeText, TextEncodingError } from '../../../src/base/text.js';
import { fuzz } from '../fuzz/fuzz.js';

/** `a` in each encoding, with and without its mark, as editors save it. */
const utf16be = (text: string) => Buffer.from(text, 'utf16le').swap16();
const utf32 = (text: string, littleEndian: boolean) => {
  const points = Array.from(text, (char) => char.codePointAt(0) ?? 0);
  const bytes = Buffer.alloc(points.length * 4);
  points.forEach((point, i) => (littleEndian ? bytes.writeUInt32LE(point, i * 4) : bytes.writeUInt32BE(point, i * 4)));
  return bytes;
};
const ENCODERS: Readonly<Record<string, (text: string) => Buffer>> = {
  'UTF-8': (text) => Buffer.from(text),
  'UTF-16LE': (text) => Buffer.from(text, 'utf16le'),
  'UTF-16BE': utf16be,
};
const texts = fc.string({ unit: fc.constantFrom(...Array.from('a: #"\r\n\t\u0085é漢😀\u2028\ufeff')) });
const LINE_ENDS = { Unix: '\n', Windows: '\r\n', 'old Macs': '\r' };

describe('text from users', () => {
  for (const [name, encode] of Object.entries(ENCODERS)) {
    it(`is read from ${name} with a byte-order mark`, async () => {
      await fuzz(texts, (text) => {
        const wanted = `a: ${text}`;
        const normal = wanted.replaceAll(/\r\n?/g, '\n');
        assert.equal(decodeText(encode(`\ufeff${wanted}`)), normal);
        assert.equal(decodeText(Buffer.from(wanted)), normal);
      });
    });
  }

  for (const [name, end] of Object.entries(LINE_ENDS)) {
    it(`is read with the line ends of ${name}`, () => {
      assert.equal(decodeText(Buffer.from(['a: 1', 'b: 2', ''].join(end))), 'a: 1\nb: 2\n');
    });
  }

  it('is refused, with its line, where the bytes do not tell the encoding', () => {
    const latin1 = Buffer.from('name: web\ntitle: Café\n', 'latin1');
    assert.throws(() => decodeText(latin1), {
      constructor: TextEncodingError,
      message: 'line 2 has the byte 0xe9, which is not valid UTF-8: save the text as UTF-8',
    });
    assert.throws(() => decodeText(Buffer.from([0xff, 0xfe, 0x61])), /it is not valid UTF-16LE/);
    const wide = [true, false].flatMap((order) => [utf32('a: 1', order), utf32('\ufeffa: 1', order)]);
    for (const bytes of [...wide, utf16be('a: 1'), Buffer.from('a: 1', 'utf16le')])
      assert.throws(() => decodeText(bytes), /save the text as UTF-8/);
  });

  it('is any bytes, without another failure', async () => {
    await fuzz(fc.uint8Array({ maxLength: 40 }), (bytes) => {
      try {
        decodeText(bytes);
      } catch (error) {
        assert.ok(error instanceof TextEncodingError, String(error));
      }
    });
  });

  it('may be empty', () => {
    assert.equal(decodeText(Buffer.alloc(0)), '');
    assert.equal(decodeText(Buffer.from('\ufeff')), '');
  });
});
