"""The scenarios that CI runs. test_combinations_model.py checks that they cover every feature and fault."""

FIXED_SEEDS = (395, 245, 113, 310, 261, 11, 149)

DENSE_SEEDS = (72,)
