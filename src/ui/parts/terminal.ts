/**
 * xterm.js in a page whose Content Security Policy allows styles only from its own files. The styles that xterm.js
 * would write into the page go into script-created style sheets.
 */
import { FitAddon } from '@xterm/addon-fit';
import { Terminal } from '@xterm/xterm';

/** Stands for a `<style>`: its text becomes a sheet that the policy does not concern (CSSOM). */
function sheetOf(place: HTMLElement): HTMLElement {
  const sheet = new CSSStyleSheet();
  document.adoptedStyleSheets = [...document.adoptedStyleSheets, sheet];
  Object.defineProperty(place, 'textContent', {
    set(text: string) {
      sheet.replaceSync(text);
    },
  });
  const remove = place.remove.bind(place);
  place.remove = () => {
    document.adoptedStyleSheets = document.adoptedStyleSheets.filter((one) => one !== sheet);
    remove();
  };
  return place;
}

/** The policy forbids the attribute `style`, not the property. */
function setAttribute(this: HTMLElement, name: string, value: string): void {
  if (name === 'style') this.style.cssText = value;
  else Element.prototype.setAttribute.call(this, name, value);
}

/** xterm.js creates its elements through the page's own document, regardless of its options. */
const createElement = ((tag: string, options?: ElementCreationOptions) => {
  const element = Document.prototype.createElement.call(document, tag === 'style' ? 'template' : tag, options);
  if (tag === 'style') return sheetOf(element);
  return tag === 'span' ? Object.assign(element, { setAttribute }) : element;
}) as Document['createElement'];

export interface Screen {
  readonly columns: number;
  readonly rows: number;
  write(data: Uint8Array | string): void;
  onInput(listener: (text: string) => void): void;
  onResize(listener: (columns: number, rows: number) => void): void;
  focus(): void;
  close(): void;
}

export function openScreen(place: HTMLElement): Screen {
  document.createElement = createElement;
  const style = getComputedStyle(place);
  const colour = (name: string) => style.getPropertyValue(name).trim();
  const terminal = new Terminal({
    cursorBlink: true,
    fontFamily: colour('--mono'),
    fontSize: 13,
    theme: { background: '#15181b', foreground: '#e6e8ea', cursor: '#8fc1c5' },
    scrollback: 5_000,
    screenReaderMode: false,
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(place);
  fit.fit();
  const seen = new ResizeObserver(() => fit.fit());
  seen.observe(place);
  return {
    columns: terminal.cols,
    rows: terminal.rows,
    write: (data) => terminal.write(data),
    onInput: (listener) => void terminal.onData(listener),
    onResize: (listener) => void terminal.onResize(({ cols, rows }) => listener(cols, rows)),
    focus: () => terminal.focus(),
    close: () => {
      seen.disconnect();
      terminal.dispose();
    },
  };
}
