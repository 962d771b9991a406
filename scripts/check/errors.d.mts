export function errorProblems(file: string, text: string): string[];
