from itertools import product

from tests.support.sampling import sample

PARAMETERS = [{"postgresql", "mysql", "mariadb"}, {"0.1", "0.2", "0.3", "0.4"}, {"True", "False"}, {"True", "False"}]
CASES = list(product(*PARAMETERS))


def test_a_sample_has_every_value_of_every_parameter_in_the_fewest_cases():
    chosen = sample(CASES, "name")
    assert [set(values) for values in zip(*chosen, strict=True)] == PARAMETERS
    assert len(chosen) == 4


def test_a_sample_depends_on_the_test_and_not_on_the_order_of_its_cases():
    assert sample(CASES, "name") == sample(CASES[::-1], "name") != sample(CASES, "other")
