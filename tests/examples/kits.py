"""The labs on sharding and MapReduce, with their right solutions and planted bugs."""

from pathlib import Path
from typing import NamedTuple

from tests.examples.lab import LAB, edited
from tests.examples.lab_mapreduce.bugs import BUGS as MAPREDUCE_BUGS
from tests.examples.lab_sharding.bugs import BUGS as SHARDING_BUGS


class Kit(NamedTuple):
    name: str
    right: list[str]
    """The bugs are edits of the first, or of the one before the dot in their name."""
    bugs: dict

    @property
    def folder(self):
        return LAB.with_name(f"lab-{self.name}")

    def solution(self, name: str, folder: Path) -> Path:
        """The file of a right solution, or of one with a bug, which is written to `folder`."""
        solutions = Path(__file__).with_name(f"lab_{self.name}") / "solutions"
        if name in self.right:
            return solutions / f"{name}.py"
        original = name.partition(".")[0] if "." in name else self.right[0]
        return edited(solutions / f"{original}.py", self.bugs[name], folder / f"{name}.py")


KITS = {
    "sharding": Kit("sharding", ["push", "pull", "careful_push"], SHARDING_BUGS),
    "mapreduce": Kit("mapreduce", ["pull", "push"], MAPREDUCE_BUGS),
}
