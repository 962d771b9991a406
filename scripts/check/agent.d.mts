export function agentProblems(files: ReadonlyMap<string, string>): string[];
export function tableProblems(table: Readonly<Record<string, readonly string[]>>): string[];
