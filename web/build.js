// Builds the page into the directory given as the argument, with the licences of the bundled libraries.
import { copyFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { build } from "esbuild";

const outdir = process.argv[2] ?? "../ovnbridge/console/static";
rmSync(outdir, { recursive: true, force: true });
mkdirSync(outdir, { recursive: true });
await build({
  entryPoints: { console: "src/main.tsx", style: "src/style.css" },
  outdir,
  bundle: true,
  minify: true,
  format: "esm",
  target: ["chrome123", "firefox120", "safari17.5"],
  legalComments: "none",
  banner: { js: "// Built from web/ by `make console`. The libraries' licences are in licences.txt." },
});
for (const name of ["index.html", "icon.svg"]) copyFileSync(`src/${name}`, `${outdir}/${name}`);
const { packages } = JSON.parse(readFileSync("package-lock.json", "utf8"));
const licences = Object.entries(packages)
  .filter(([path, entry]) => path && !entry.dev)
  .map(
    ([path, { version }]) => `${path.replace("node_modules/", "")} ${version}\n\n${readFileSync(`${path}/LICENSE`)}`,
  );
writeFileSync(`${outdir}/licences.txt`, licences.join("\n\n"));
