export function regexProblems(source: string): { line: number; text: string; problem: string }[];
export function checkRegexes(files: readonly string[]): string[];
