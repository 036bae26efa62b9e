"""Installations from a copy of the sources."""

import shutil
import tarfile
import tempfile

from cluster import REPOSITORY
from installed import HERE, NODE, NPM_PACKAGE, VERSION, InstalledTest, long_run, unchanged, with_module
from processes import PYTHON


def files_of(package):
    with tarfile.open(package) as archive:
        return {member.name for member in archive if member.isfile()}


@long_run
class SourceTest(InstalledTest):
    LONGEST_S = 1800

    @classmethod
    def setUpClass(cls):
        cls.objects = cls.enterClassContext(tempfile.TemporaryDirectory())

    def setUp(self):
        super().setUp()
        self.source = self.directory / "source"
        shutil.copytree(REPOSITORY, self.source, ignore=shutil.ignore_patterns(".git", "build", "build-*", "built"))
        self.environment["CMAKE_BUILD_TYPE"] = "None"  # without the optimizer, which takes much of the time
        self.environment["CMAKE_CXX_COMPILER_LAUNCHER"] = f"{HERE / 'compile_once'};{self.objects}"

    def commit(self):
        """Returns the URL of a repository with the sources."""
        for command in (["init"], ["add", "."], ["commit", "--no-gpg-sign", "-m", "all"]):
            self.output("git", "-C", self.source, "-c", "user.name=test", "-c", "user.email=test@localhost", *command)
        return f"git+{self.source.as_uri()}"

    def test_pip_installs_a_folder(self):
        self.pip_install(self.source.rename(self.directory / "a folder"))
        self.check_main_job(unchanged("site/bin/dqlite-run"))

    def test_pip_installs_a_git_url(self):
        self.pip_install(self.commit())
        self.check_main_job(with_module(PYTHON, "node.py"))

    def test_pip_installs_a_source_distribution(self):
        self.commit()
        name = self.output(PYTHON, "-c", f"import sys; sys.path[0] = {str(self.source / 'packaging/python')!r}; "
                                         "import build_wheel; print(build_wheel.build_sdist('.'))").strip()
        self.pip_install(self.directory / name)
        self.check_main_job(with_module(PYTHON, "node.py"))

    def test_npm_installs_a_git_url(self):
        """npm packs the clone for that, as `npm pack` does."""
        self.npm_install(self.commit())
        self.check_main_job(with_module(NODE, "--no-warnings", "node.mjs"))
        package = self.directory / "node_modules" / "sqlite-quorum"
        self.assertEqual(files_of(NPM_PACKAGE), {f"package/{file.relative_to(package)}" for file in package.rglob("*") if file.is_file()})

    def test_a_missing_library_is_named_with_the_command_that_installs_it(self):
        self.environment["PKG_CONFIG_LIBDIR"] = str(self.directory)
        self.assertRegex(self.pip_install(self.source, code=1), "apt-get install .* libuv1-dev")

    def test_a_distribution_links_its_shared_libraries(self):
        self.output("cmake", "-G", "Ninja", "-S", self.source, "-B", "build", "-DDQLITE_SHARED_LIBS=ON", "-DBUILD_TESTING=OFF")
        self.output("cmake", "--build", "build", "--target", "package")
        package, = self.directory.glob("build/*.deb")
        depends = {each.split()[0].removesuffix("t64") for each in self.output("dpkg-deb", "--field", package, "Depends").split(",")}
        self.assertEqual({"libc6", "libexpat1", "liblz4-1", "libsqlite3-0", "libssl3", "libuv1"}, depends)
        self.output("cmake", "--install", "build", "--prefix", "prefix")
        self.check_main_job(unchanged("prefix/bin/dqlite-run"))

    def test_no_release_is_built_with_two_versions(self):
        self.commit()
        self.output("git", "-C", self.source, "tag", "v0.0.1")
        self.assertIn("the tag is v0.0.1", self.output(self.source / "packaging/build.sh", code=1))
        manifest = self.source / "package.json"
        manifest.write_text(manifest.read_text().replace(VERSION, "0.0.1"))
        self.assertIn("package.json another", self.output(self.source / "packaging/build.sh", code=1))
