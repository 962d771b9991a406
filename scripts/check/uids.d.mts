export function uidProblems(file: string, text: string): string[];
