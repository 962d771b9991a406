/**
 * Measures a YAML text's nesting depth and token count from its tokens, before any recursive code reads it. The parser
 * of the `yaml` package recurses for every level, and a regular expression that V8 compiles at the end of the stack
 * crashes the whole process.
 */
import { yaml } from '../base/yaml.js';

/**
 * The limit that the text exceeds, if any. Its depth is: open brackets, plus levels of indentation, plus the open
 * indicators of one line. A sequence below a key may stand at the key's own indentation, so a text that passes nests
 * less than `2 * depth + 2` deep. Reads no further than it must.
 */
export function exceededYamlLimit(
  text: string,
  limits: { readonly depth: number; readonly tokens: number },
): 'depth' | 'tokens' | undefined {
  let tokens = 0;
  const indents: number[] = [];
  /** For each open bracket, the indicators before it. */
  const brackets: number[] = [];
  let indicators = 0;
  let atLineStart = true;
  let column = 0;
  for (const token of new (yaml().Lexer)().lex(text)) {
    const isLexerMark = token.length === 1 && token < ' ' && token !== '\n' && token !== '\t';
    if (!isLexerMark && ++tokens > limits.tokens) return 'tokens';
    if (atLineStart && !token.endsWith('\n')) {
      if (/^[ \t]+$/.test(token)) {
        column += token.length;
        continue;
      }
      if (isLexerMark) continue;
      atLineStart = false;
      if (brackets.length === 0) {
        while ((indents.at(-1) ?? -1) >= column) indents.pop();
        indents.push(column);
      }
    }
    if (token === '{' || token === '[') brackets.push(indicators);
    else if (token === '}' || token === ']') indicators = Math.min(indicators, brackets.pop() ?? indicators);
    else if (token === ',') indicators = Math.min(indicators, brackets.at(-1) ?? indicators);
    else if (token === '-' || token === '?' || token === ':') indicators++;
    if (brackets.length + indents.length + indicators > limits.depth) return 'depth';
    // Line ends, and scalars of several lines.
    if (token.endsWith('\n')) {
      atLineStart = true;
      column = 0;
      indicators = 0;
    }
  }
  return undefined;
}
