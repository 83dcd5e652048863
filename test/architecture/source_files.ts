import { readdir, readFile } from "node:fs/promises";

const ROOT = new URL("../../", import.meta.url);

export interface SourceFile {
  /** Relative to the repository root, with forward slashes. */
  readonly path: string;
  readonly text: string;
}

/** Reads all files under `folder` that have one of the endings, sorted by path. */
export async function readSourceFiles(folder: string, endings: readonly string[] = [".ts"]): Promise<SourceFile[]> {
  const names = await readdir(new URL(`${folder}/`, ROOT), { recursive: true });
  const paths = names.map((name) => `${folder}/${name.replaceAll("\\", "/")}`)
    .filter((path) => endings.some((ending) => path.endsWith(ending))).sort();
  return await Promise.all(paths.map(async (path) => ({ path, text: await readFile(new URL(path, ROOT), "utf8") })));
}
