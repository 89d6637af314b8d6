"""How the command line prints tables."""

from birdhouse.cli.tables import console, rows_table


def test_a_cell_is_printed_as_it_is_written(capsys):
    console().print(rows_table([{"note": ":fire: [bold]shed[/bold]"}]))
    assert ":fire: [bold]shed[/bold]" in capsys.readouterr().out
