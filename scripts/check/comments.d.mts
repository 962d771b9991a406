export function commentProblems(file: string, text: string): string[];
