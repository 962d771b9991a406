export function withSharedShapes(program: string): string;
