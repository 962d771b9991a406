/** Completion of command lines: the shells ask `skein __complete WORDS…` what may come next. */
import type { Command } from 'commander';
import { UsageError } from './failure.js';

/**
 * The completions of the last word, from the commands and options. An empty result lets the shell complete file names.
 */
export function candidates(program: Command, words: readonly string[]): string[] {
  const typed = words.at(-1) ?? '';
  let command = program;
  for (const word of words.slice(0, -1)) {
    command = command.commands.find((one) => one.name() === word || one.aliases().includes(word)) ?? command;
  }
  const before = command.options.find(({ short, long }) => [short, long].includes(words.at(-2)));
  const visible = command.createHelp().visibleCommands(command);
  const possible =
    before?.argChoices ??
    (typed.startsWith('-')
      ? command.options.flatMap(({ long, hidden }) => (hidden || !long ? [] : [long]))
      : before?.required === true
        ? []
        : command.commands.filter((one) => visible.includes(one)).map((one) => one.name()));
  return possible.filter((one) => one.startsWith(typed)).toSorted((a, b) => (a < b ? -1 : 1));
}

const SCRIPTS: Readonly<Record<string, string>> = {
  bash: `_skein() {
  local IFS=$'\\n'
  COMPREPLY=($(skein __complete "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null))
}
complete -o default -F _skein skein
`,
  zsh: `#compdef skein
_skein() {
  local -a found
  found=("\${(@f)$(skein __complete "\${(@)words[2,CURRENT]}" 2>/dev/null)}")
  if [[ -n "\${found[1]}" ]]; then compadd -- "\${found[@]}"; else _files; fi
}
if [[ "\${funcstack[1]}" = _skein ]]; then _skein "$@"; else compdef _skein skein; fi
`,
  fish: `function __skein_complete
  set -l words (commandline -opc) (commandline -ct)
  skein __complete $words[2..-1] 2>/dev/null
end
complete -c skein -a '(__skein_complete)'
`,
};

export function completionScript(shell: string | undefined): string {
  const script = shell === undefined ? undefined : SCRIPTS[shell];
  if (script !== undefined) return script;
  throw new UsageError(`completion is there for ${Object.keys(SCRIPTS).join(', ')}: source <(skein completion bash)`);
}
