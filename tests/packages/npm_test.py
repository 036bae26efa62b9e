"""The npm package, installed into an empty folder."""

import shutil

from installed import HERE, NODE, NPM_PACKAGE, TOOLS, InstalledTest, long_run, with_module
from manual import code_blocks
from processes import SUPPORT


class NpmTest(InstalledTest):
    def setUp(self):
        super().setUp()
        self.npm_install(NPM_PACKAGE)

    def test_main_job_as_an_es_module(self):
        self.check_main_job(with_module(NODE, "--no-warnings", "node.mjs"))
        self.check_launcher("node_modules/.bin/dqlite-run")
        self.check_ctl("node_modules/.bin/dqlite-ctl")
        self.check_completion("node_modules/sqlite-quorum/packaging/completion.bash", "node_modules/.bin/dqlite-ctl")

    def test_the_recipe_of_the_manual(self):
        self.environment.update(DQLITE_DATABASE=str(self.directory / "app.db"), DQLITE_TIMEOUT="60s", LD_LIBRARY_PATH="")
        query = "SELECT value FROM dqlite_status WHERE name = 'process'"
        (self.directory / "database.mjs").write_text(code_blocks("node.md", "The client")[0])
        (self.directory / "recipe.mjs").write_text(f'import {{ client }} from "./database.mjs"; console.log((await client.execute("{query}")).rows[0].value)')
        self.assertEqual("host\n", self.output(NODE, "recipe.mjs"))

    def test_the_api_as_commonjs(self):
        self.assertEqual("done\n", self.output(NODE, shutil.copy(HERE / "api.cjs", self.directory)))

    def test_the_asynchronous_client(self):
        """Those cases use both `import` and `require`."""
        shutil.copytree(SUPPORT / "async_client", self.directory, dirs_exist_ok=True)
        self.assertRegex(self.output(NODE, "--test-reporter=tap", "statements.test.mjs"), r"# pass [1-9]")
        self.assertTrue((self.directory / "node_modules/sqlite-quorum/packaging/node/async/index.d.ts").exists())

    @long_run
    def test_the_api_in_bun(self):
        self.assertEqual("done\n", self.output(TOOLS / ".bin" / "bun", shutil.copy(HERE / "api.cjs", self.directory)))

    @long_run
    def test_types_of_both_kinds_of_module(self):
        files = [shutil.copy(HERE / "types.ts", self.directory / name) for name in ("types.mts", "types.cts")]
        self.output(TOOLS / ".bin" / "tsc", "--strict", "--noEmit", "--module", "node16", "--typeRoots", TOOLS / "@types", *files)
